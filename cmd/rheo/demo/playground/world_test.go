package playground

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// visitor plays in a bubble of testing/synctest, in which nobody waits for the clock.
type visitor struct {
	*testing.T
	world   *world
	handler http.Handler
}

func withVisitor(t *testing.T, test func(v *visitor)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w, err := newWorld(t.Context(), memstore.New(nil))
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- w.run(ctx) }()
		defer func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}()
		test(&visitor{t, w, newHandler(w, http.NotFoundHandler())})
	})
}

func (v *visitor) click(actions ...string) {
	v.Helper()
	for _, action := range actions {
		response := httptest.NewRecorder()
		v.handler.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "http://localhost/actions/"+action, http.NoBody))
		if response.Code != http.StatusNoContent {
			v.Fatalf("%s: status %d", action, response.Code)
		}
	}
}

// waitUntil looks at each new snapshot. None of them may have a forgotten event.
func (v *visitor) waitUntil(what string, ok func(s *snapshot) bool) *snapshot {
	v.Helper()
	for began := time.Now(); ; {
		<-v.world.latest.Load().replaced
		s := v.world.latest.Load()
		if s.Forgotten > 0 || time.Since(began) > 5*time.Minute {
			v.Fatalf("waiting for %s: %d forgotten, %d waiting, story %q", what, s.Forgotten, s.Waiting, s.Story)
		}
		if ok(s) {
			return s
		}
	}
}

func (v *visitor) waitForStory(text string) *snapshot {
	v.Helper()
	return v.waitUntil(text, func(s *snapshot) bool { return strings.Contains(s.Story, text) })
}

// expectAllWarnings stops the earthquakes, and compares the warnings with the stream.
func (v *visitor) expectAllWarnings() {
	v.Helper()
	v.click("pause")
	s := v.waitUntil("the last warning", func(s *snapshot) bool { return s.Waiting == 0 })
	if info, err := v.world.alarms.Stream().Info(v.Context()); err != nil || s.Warned != info.Events || s.Dead > 0 {
		v.Errorf("%d warnings for %d events, %d dead letters, error %v", s.Warned, info.Events, s.Dead, err)
	}
}

func TestCrash(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("crash-any")
		s, crashed := v.waitForStory("crashed in the middle"), time.Now()
		if !slices.ContainsFunc(s.Cards, func(c card) bool { return c.Text == "Crashed. Its lease ends in 6 s" }) {
			v.Errorf("cards %+v", s.Cards)
		}
		v.waitForStory("has taken over")
		if waited := time.Since(crashed); waited < leaseDuration-warningTime {
			v.Errorf("the event came again after %v, before its lease had ended", waited)
		}
		v.expectAllWarnings()
	})
}

func TestBrokenEvent(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("break")
		v.waitForStory("dead letter")
		v.click("redrive")
		v.expectAllWarnings()
	})
}

func TestOutage(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("outage")
		if s := v.waitUntil("a backlog", func(s *snapshot) bool { return s.Waiting > 50 }); s.Warned != pastQuakes {
			v.Errorf("%d warnings went out", s.Warned-pastQuakes)
		}
		v.click("outage")
		v.expectAllWarnings()
	})
}

func TestOneNetworkFails(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("network")
		v.waitUntil("a backlog", func(s *snapshot) bool { return s.Waiting > 20 })
		v.click("pause")
		s := v.waitUntil("all warnings outside of Alaska", func(s *snapshot) bool {
			return !slices.ContainsFunc(slices.Concat(s.Log[:]...), func(e entry) bool {
				return e.State != stateDone && !strings.HasSuffix(e.Place, "Alaska")
			})
		})
		if s.Waiting < 10 || s.Warned < pastQuakes+10 {
			v.Errorf("%d warnings went out, and %d wait", s.Warned-pastQuakes, s.Waiting)
		}
		v.click("network", "pause")
		v.expectAllWarnings()
	})
}

func TestReplay(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("replay")
		if s := v.waitForStory("are waiting again"); s.Waiting < 40 {
			v.Errorf("%d events wait", s.Waiting)
		}
		v.expectAllWarnings()
	})
}

func TestCards(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("stop?consumer=A", "crash?consumer=B", "stop?consumer=C", "crash-any")
		v.waitForStory("No consumer is running")
		v.waitUntil("a backlog", func(s *snapshot) bool { return s.Waiting > 10 })
		v.click("start?consumer=B", "add", "add", "add", "slow?consumer=E")
		s := v.waitUntil("a slow consumer", func(s *snapshot) bool { return s.Cards[len(s.Cards)-1].IsSlow })
		if len(s.Cards) != maxConsumers || s.CanAdd || s.Cards[0].Text != "Stopped" || s.Cards[1].IsCrashed {
			v.Errorf("cards %+v", s.Cards)
		}
		v.expectAllWarnings()
	})
}

// TestForgotten skips events on purpose, to show that "0 forgotten" is counted.
func TestForgotten(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		v.click("outage")
		v.waitUntil("a backlog", func(s *snapshot) bool { return s.Waiting == 5 })
		v.click("pause")
		if err := v.world.alarms.Seek(v.Context(), rheo.End); err != nil {
			v.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := v.world.latest.Load().Forgotten; got != 5 {
			v.Errorf("%d forgotten", got)
		}
	})
}

func TestOtherSites(t *testing.T) {
	withVisitor(t, func(v *visitor) {
		for host, site := range map[string]string{"localhost": "cross-site", "evil.example": "same-origin"} {
			r, response := httptest.NewRequest(http.MethodPost, "http://"+host+"/actions/outage", http.NoBody), httptest.NewRecorder()
			r.Header.Set("Sec-Fetch-Site", site)
			v.handler.ServeHTTP(response, r)
			if response.Code != http.StatusForbidden {
				v.Errorf("%s, %s: status %d", host, site, response.Code)
			}
		}
	})
}
