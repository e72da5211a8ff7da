package browsertest

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// simulated is a dashboard without a browser, in a bubble of testing/synctest.
type simulated struct {
	*testing.T
	store  *meteredStore
	client *rheo.Client
	pages  *dashboard.Dashboard
}

// meteredStore counts the events that queries have to look at, and can make each query slow.
type meteredStore struct {
	*memstore.Store
	scanned, queries, delay atomic.Int64
}

func (s *meteredStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	s.queries.Add(1)
	all := store.QueryRequest{Stream: r.Stream, Limit: 100_000}
	for _, p := range r.Where {
		if p.Field == "partition" || p.Field == "sequence" {
			all.Where = append(all.Where, p)
		}
	}
	inRange, _, _ := s.Store.Query(ctx, all)
	s.scanned.Add(int64(len(inRange)))
	time.Sleep(time.Duration(s.delay.Load()))
	return s.Store.Query(ctx, r)
}

func simulate(t *testing.T, test func(s *simulated)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &simulated{T: t, store: &meteredStore{Store: memstore.New(nil)}}
		s.client = rheo.New(s.store, &rheo.Options{Logger: silent})
		s.pages = dashboard.New(s.client, &dashboard.Options{Logger: silent, User: func(*http.Request) string { return "nadia" }})
		defer s.pages.Close()
		synctest.Wait()
		test(s)
	})
}

func (s *simulated) append(config *rheo.StreamConfig, events ...rheo.Event) *rheo.Stream {
	s.Helper()
	stream, err := s.client.EnsureStream(s.Context(), "people", config)
	must(s.T, err)
	_, err = stream.Append(s.Context(), events...)
	must(s.T, err)
	return stream
}

// pass lets simulated time pass.
func (*simulated) pass(d time.Duration) { time.Sleep(d) }

func (s *simulated) erase(key string) {
	s.Helper()
	_, err := s.client.Stream("people").Erase(s.Context(), rheo.Filter{Keys: []string{key}})
	must(s.T, err)
}

func (s *simulated) get(path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.pages.ServeHTTP(w, httptest.NewRequestWithContext(s.Context(), http.MethodGet, "http://localhost/"+path, http.NoBody))
	return w
}

// load returns a page's HTML without its escapes, after following any redirect.
func (s *simulated) load(path string) string {
	w := s.get(path)
	if next := w.Header().Get("Location"); next != "" {
		return s.load(next)
	}
	return html.UnescapeString(w.Body.String())
}

// livePage remembers the last update of an open page.
type livePage struct {
	*httptest.ResponseRecorder
	mu     sync.Mutex
	update string
}

func (p *livePage) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if strings.HasPrefix(string(text), "data:") {
		p.update = string(text)
	}
	return len(text), nil
}

func (p *livePage) after(d time.Duration) string {
	time.Sleep(d)
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.update
}

func (s *simulated) keepOpen(path string) *livePage {
	ctx, leave := context.WithCancel(s.Context())
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/"+path, http.NoBody)
	r.Header.Set("Accept", "text/event-stream")
	p := &livePage{ResponseRecorder: httptest.NewRecorder()}
	var serving sync.WaitGroup
	serving.Go(func() { s.pages.ServeHTTP(p, r) })
	s.Cleanup(serving.Wait)
	s.Cleanup(leave)
	return p
}

var rowID = regexp.MustCompile(`<tr id="e(\d+-\d+)"`)

func listRows(page string) (positions []string) {
	for _, match := range rowID.FindAllStringSubmatch(page, -1) {
		positions = append(positions, match[1])
	}
	return positions
}

func newPeople(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{Key: fmt.Sprint("person-", i), Payload: rheo.JSON(map[string]int{"n": i, "class": i % 100})}
	}
	return events
}

func TestPageFollowsChanges(t *testing.T) {
	t.Parallel()
	recreate := func(partitions int) func(s *simulated) {
		return func(s *simulated) {
			must(s.T, s.client.Stream("people").Delete(s.Context()))
			s.append(&rheo.StreamConfig{Partitions: partitions}, rheo.Event{Key: "newcomer"})
		}
	}
	trim := func(s *simulated) {
		_, err := s.append(&rheo.StreamConfig{MaxEvents: 2}).Trim(s.Context())
		must(s.T, err)
	}
	wait := func(*simulated) { time.Sleep(10 * time.Second) }
	for _, c := range []struct {
		name, search  string
		change        func(s *simulated)
		before, after int
		gone          string
	}{
		{"erasure", "", func(s *simulated) { s.erase("person-499") }, 40, 40, "person-499"},
		{"erasure of a rare match", "&field=payload.class&op=%3D&value=7", func(s *simulated) { s.erase("person-207") }, 5, 4, "person-207"},
		{"erasure of the open event", "&event=0-500", func(s *simulated) { s.erase("person-499") }, 40, 40, "person-499"},
		{"retention", "", trim, 40, 2, "person-497"},
		{"recreated", "", recreate(1), 40, 1, "person-"},
		{"more partitions", "", recreate(8), 40, 1, "person-"},
		{"since", "&since=10s", wait, 40, 0, "person-"},
		{"before", "&before=10s", wait, 0, 40, "No event matches"},
		{"timestamp", "&field=timestamp&op=%3C&value=10s", wait, 0, 40, "No event matches"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulate(t, func(s *simulated) {
				s.append(nil, newPeople(500)...)
				path := "stream?stream=people" + c.search
				open := s.keepOpen(path)
				if page := open.after(2 * time.Second); len(listRows(page)) != c.before || !strings.Contains(page, c.gone) {
					s.Fatalf("at first, the page has the rows %v", listRows(page))
				}
				c.change(s)
				for name, page := range map[string]string{"open": open.after(3 * time.Second), "reloaded": s.load(path)} {
					if len(listRows(page)) != c.after || strings.Contains(page, c.gone) {
						s.Errorf("the %s page has the rows %v, want %d without %q", name, listRows(page), c.after, c.gone)
					}
				}
			})
		})
	}
}

func TestOpenSearchSkipsWhatItHasSearched(t *testing.T) {
	simulate(t, func(s *simulated) {
		s.append(nil, newPeople(2000)...)
		open := s.keepOpen("stream?stream=people&since=1h&field=payload.n&op=in&value=7,1500")
		open.after(time.Second)
		s.store.scanned.Store(0)
		s.append(nil, newPeople(10)...)
		if rows := listRows(open.after(time.Minute)); len(rows) != 3 || s.store.scanned.Load() > 1000 {
			s.Errorf("the page has the rows %v, and has looked at %d events in a minute", rows, s.store.scanned.Load())
		}
	})
}

func TestSlowPageSaysItsAge(t *testing.T) {
	simulate(t, func(s *simulated) {
		const path = "stream?stream=people"
		s.append(nil, newPeople(3)...)
		open := s.keepOpen(path)
		open.after(time.Second)
		s.store.delay.Store(int64(8 * time.Second))
		if !strings.Contains(open.after(7*time.Second), `id="as-of"`) {
			s.Error("the page doesn't say its age while it is waiting for the store")
		}
		open.after(20 * time.Second)
		s.store.queries.Store(0)
		s.erase("person-1")
		if strings.Contains(s.load(path), "person-1") || strings.Contains(s.keepOpen(path).after(time.Second), "person-1") {
			s.Error("a reloaded page has the erased event")
		}
		if page := open.after(10 * time.Minute); !strings.Contains(page, `id="as-of"`) || s.store.queries.Load() > 15 {
			s.Errorf("%d queries in 10 minutes for %s", s.store.queries.Load(), page)
		}
		s.store.delay.Store(0)
		if strings.Contains(open.after(2*time.Minute), `id="as-of"`) {
			s.Error("the page is still not live")
		}
	})
}

func TestRecreatedGroupHasNoHistory(t *testing.T) {
	simulate(t, func(s *simulated) {
		people := s.append(nil)
		mailer, err := people.EnsureGroup(s.Context(), "mailer", nil)
		must(s.T, err)
		time.Sleep(10 * time.Minute)
		const path = "group?stream=people&group=mailer"
		if !strings.Contains(s.load(path), `id="charts"`) {
			s.Fatal("the group has no charts")
		}
		must(s.T, mailer.Delete(s.Context()))
		_, err = people.EnsureGroup(s.Context(), "mailer", nil)
		must(s.T, err)
		time.Sleep(2 * time.Second)
		if strings.Contains(s.load(path), `id="charts"`) {
			s.Error("the new group has the charts of the old one")
		}
	})
}

func TestUpdatesUnderTheMouse(t *testing.T) {
	t.Parallel()
	s := startShop(t, memstore.New(nil))
	people := s.createStream("people", nil, newPeople(3)...)
	finish := make(chan struct{})
	s.startGroup(people, "mailer", nil, func(context.Context, *rheo.Delivery) error {
		select {
		case <-finish:
		case <-t.Context().Done():
		}
		return nil
	})
	const isLive = `document.querySelector(".live").innerText == "Live"`
	b := newTab(t, s.url, lightDesktop)
	b.open("stream?stream=people&event=0-1")
	b.waitFor(`document.querySelector("#event .state-flight")`)
	b.pointAt(`document.querySelector("#event pre")`)
	close(finish)
	b.waitFor(`document.querySelector("#event .seen").innerText.includes("finished") && ` + isLive)

	b.pointAt(`document.querySelector(".events tbody")`)
	_, err := people.Erase(t.Context(), rheo.Filter{Keys: []string{"person-2"}})
	must(t, err)
	b.see("Paused at")
	b.waitFor(`!document.body.innerText.includes("person-2") && document.querySelector(".events tbody").rows.length == 3`)
	b.pointAt(`document.querySelector("h1")`)
	b.waitFor(`document.querySelector(".events tbody").rows.length == 2 && ` + isLive)
	b.see("person-1")
}
