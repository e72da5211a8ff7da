package rheo_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

var (
	unfiltered  = rheo.GroupConfig{}
	firstFilter = rheo.GroupConfig{Filter: withTypes("a")}
)

// noticeTime is how long a running consumer may take to notice that the last process with a filter has stopped.
const noticeTime = 2 * time.Second

func (r *rollout) expectTypes(want ...string) {
	r.t.Helper()
	info, err := r.group().Info(r.t.Context())
	if err != nil || !slices.Equal(info.Config.Filter.Types, want) || len(info.Config.Filter.Where) > 0 {
		r.t.Fatalf("the filter is %+v, %v; want the types %q", info.Config.Filter, err, want)
	}
}

// expectAllTypes checks that a key's events of both types are handled in order, and that the filter is gone.
func (r *rollout) expectAllTypes() {
	r.t.Helper()
	before := len(r.listHandled())
	r.publish("ann", "b", "a")
	r.await(r.group(), 70*time.Second)
	r.expectCounts(r.group(), before+2, 0)
	if r.listHandled()[before].Type != "b" {
		r.t.Error("an event was overtaken")
	}
	r.expectTypes()
}

// forgetRoles makes the group's history look like that of a release that didn't record who changed a filter.
func (r *rollout) forgetRoles() {
	r.t.Helper()
	role := regexp.MustCompile(`"role":"\w+",("revision":\d+,)?"frontier"`)
	ctx := changes.WithRewrite(r.t.Context(), func(document string) string {
		if !role.MatchString(document) {
			r.t.Fatalf("no role in %s", document)
		}
		return role.ReplaceAllString(document, `"frontier"`)
	})
	r.must(nil, r.store.EnsureGroup(ctx, "orders", "billing", unfiltered, []int64{0}))
}

// mutedStore loses the heartbeats of a process that has been killed.
type mutedStore struct {
	*memstore.Store
	isMuted atomic.Bool
}

func (s *mutedStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if s.isMuted.Load() {
		return nil
	}
	return s.Store.SaveHeartbeat(ctx, id, value)
}

func TestRollbackOfFirstFilter(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	plays := map[string]func(r *rollout){
		"a rolling rollback": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			stop := r.startVersion(firstFilter)
			r.startRoute(unfiltered, "a", "b")
			r.startRoute(unfiltered, "a", "b")
			time.Sleep(3 * time.Minute)
			r.expectTypes("a")
			stop()
			time.Sleep(noticeTime)
			r.expectAllTypes()
		},
		"a canary that is killed": func(r *rollout) {
			r.startRoute(unfiltered, "a", "b")
			muted := &mutedStore{Store: r.store.(*memstore.Store)}
			stop := (&rollout{t: r.t, store: muted}).startVersion(firstFilter)
			time.Sleep(3 * time.Minute)
			muted.isMuted.Store(true)
			stop()
			time.Sleep(18*time.Second + noticeTime)
			r.expectAllTypes()
		},
		"a canary that never consumes": func(r *rollout) {
			r.startRoute(unfiltered, "a", "b")
			r.ensure(firstFilter, rheo.Options{})
			r.publish("bob", "b") // the running process learns of the filter by skipping this
			time.Sleep(2 * time.Second)
			r.expectAllTypes()
			periods, err := r.group().SkippedPeriods(r.t.Context())
			if err != nil || len(periods) != 1 || periods[0].Events != 1 {
				r.t.Errorf("the skipped periods are %+v, %v", periods, err)
			}
		},
		"a deploy that has since added a type, and a rollback with a Revision": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.startVersion(firstFilter)()
			r.startVersion(rheo.GroupConfig{Filter: withTypes("a", "c")})()
			r.startRoute(rheo.GroupConfig{Revision: 1}, "a", "b")
			r.expectAllTypes()
		},
		"a filter that the last release has stored": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.ensure(firstFilter, rheo.Options{})
			r.forgetRoles()
			r.startRoute(unfiltered, "a", "b")
			r.expectAllTypes()
		},
		"a cron job": func(r *rollout) {
			r.drain(unfiltered, "a", "b")
			r.drain(firstFilter, "a")
			r.publish("ann", "b", "a")
			r.drain(unfiltered, "a", "b")
			r.expectTypes("a")
			time.Sleep(time.Minute)
			r.drain(unfiltered, "a", "b")
			r.expectCounts(r.group(), 2, 0)
		},
		"a filtered process that is slow to start gets its filter back": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			slow := r.ensure(firstFilter, rheo.Options{})
			stopOld := r.startRoute(unfiltered, "a", "b")
			r.expectAllTypes()
			r.consume("consumer", slow, r.route("a"), nil)
			synctest.Wait()
			stopOld()
			r.publish("ann", "b", "a")
			r.await(r.group(), 5*time.Second)
			r.expectCounts(r.group(), 3, 0)
			r.expectTypes("a")
		},
	}
	for _, way := range []string{"consumer", "batches", "receiver"} {
		plays[way+" after a stop"] = func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			for range 2 {
				stop := r.startVersion(firstFilter)
				time.Sleep(2 * time.Minute)
				stop()
				stop = r.consume(way, r.ensure(unfiltered, rheo.Options{}), r.route("a", "b"), nil)
				r.expectAllTypes()
				stop()
			}
		}
	}
	playRollouts(t, plays)
}

func TestFilterThatStays(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	program, operator := rheo.Options{}, rheo.Options{IsOperator: true}
	revised := rheo.GroupConfig{Filter: withTypes("a"), Revision: 1}
	expectFilter := func(r *rollout) {
		r.t.Helper()
		for range 2 {
			before := len(r.listHandled())
			r.publish("ann", "b", "a")
			r.await(r.group(), 5*time.Second)
			r.expectCounts(r.group(), before+1, 0)
			time.Sleep(2 * time.Minute)
		}
	}
	after := func(deploy func(r *rollout)) func(r *rollout) {
		return func(r *rollout) {
			r.ensure(unfiltered, program)
			deploy(r)
			r.startRoute(unfiltered, "a", "b")
			expectFilter(r)
		}
	}
	playRollouts(t, map[string]func(r *rollout){
		"an operator's": after(func(r *rollout) { r.ensure(firstFilter, operator) }),
		"confirmed by an operator": after(func(r *rollout) {
			r.ensure(firstFilter, program)
			r.ensure(firstFilter, operator)
		}),
		"an operator's that a program has widened": after(func(r *rollout) {
			r.ensure(firstFilter, operator)
			r.ensure(rheo.GroupConfig{Filter: withTypes("a", "c")}, program)
		}),
		"with a Revision": after(func(r *rollout) { r.ensure(revised, program) }),
		"confirmed with a Revision": after(func(r *rollout) {
			r.ensure(firstFilter, program)
			r.ensure(revised, program)
		}),
		"widened with a Revision": after(func(r *rollout) {
			r.ensure(firstFilter, program)
			r.ensure(rheo.GroupConfig{Filter: withTypes("a", "c"), Revision: 1}, program)
		}),
		"with a Revision in the last release": after(func(r *rollout) {
			r.ensure(revised, program)
			r.forgetRoles()
		}),
		"an old process restarts beside a new one": after(func(r *rollout) { r.startVersion(firstFilter) }),
		"the group was created with it": func(r *rollout) {
			r.ensure(firstFilter, program)
			r.ensure(rheo.GroupConfig{Filter: withTypes("a", "c")}, program)
			r.startRoute(unfiltered, "a", "b")
			expectFilter(r)
		},
		"only a publisher has no filter": func(r *rollout) {
			r.ensure(unfiltered, program)
			r.ensure(firstFilter, program)
			r.ensure(unfiltered, program)
			r.consume("consumer", r.group(), r.route("a", "b"), nil) // its client hasn't called EnsureGroup
			expectFilter(r)
		},
		"a canary is down for half a minute": func(r *rollout) {
			r.startRoute(unfiltered, "a", "b")
			stopCanary := r.startVersion(firstFilter)
			time.Sleep(2 * time.Minute)
			stopCanary()
			r.publish("ann", "b")
			time.Sleep(30 * time.Second)
			r.expectTypes("a")
			r.startVersion(firstFilter)
			expectFilter(r)
		},
	})
}

func TestRunWaitsForFirstFilterOncePerHour(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rollout{t: t, store: memstore.New(nil)}
		var log bytes.Buffer
		options := rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		stop := r.consume("consumer", r.ensure(unfiltered, options), r.route("a", "b"), nil)
		crash := func() {
			r.startVersion(firstFilter)()
			r.publish("bob", "b") // the running process may only learn of the filter by skipping this
			time.Sleep(noticeTime + time.Second)
		}
		for range 2 {
			crash()
			time.Sleep(45 * time.Second)
			crash()
			r.publish("ann", "b", "a")
			r.await(r.group(), 20*time.Second)
			for range 3 {
				time.Sleep(45 * time.Second)
				crash()
				r.publish("ann", "b", "a")
				r.await(r.group(), time.Second)
			}
			time.Sleep(time.Hour)
		}
		stop()
		ofAnn := slices.DeleteFunc(r.listHandled(), func(e rheo.Event) bool { return e.Key != "ann" })
		if len(ofAnn) != 16 {
			t.Errorf("%d of Ann's 16 events were handled", len(ofAnn))
		}
		if waits := strings.Count(log.String(), "not fetching for up to a minute"); waits != 2 {
			t.Errorf("%d waits were logged, want 2", waits)
		}
	})
}

func TestFirstFilterCostsFewReadsOfHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &countedHeartbeats{Store: memstore.New(nil)}
		r := &rollout{t: t, store: s}
		r.ensure(unfiltered, rheo.Options{})
		r.startVersion(firstFilter)
		r.startRoute(unfiltered, "a", "b")
		s.reads.Store(0)
		for range 200 {
			r.publish("ann", "a")
			time.Sleep(100 * time.Millisecond)
		}
		if s.reads.Load() > 15 {
			t.Errorf("%d reads of the heartbeats in 20 seconds", s.reads.Load())
		}
	})
}

// countedHeartbeats counts the reads of the heartbeats, which take no time.
type countedHeartbeats struct {
	*memstore.Store
	reads atomic.Int64
}

func (s *countedHeartbeats) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	s.reads.Add(1)
	return s.Store.Heartbeats(ctx)
}

// In any series of starts and stops, an event is skipped only if a process with a filter has started or run between its
// append and the end. Once the last of them has stopped, every event is handled in order.
func TestGeneratedRollbacksOfFirstFilter(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	random := newRandom(t)
	plays := make(map[string]func(r *rollout))
	for i := range tier.Size(12, 300) {
		seed := random.Uint64()
		plays[fmt.Sprint(i)] = func(r *rollout) { playRollbacks(r, rand.New(rand.NewPCG(seed, 0))) }
	}
	playRollouts(t, plays)
}

func playRollbacks(r *rollout, random *rand.Rand) {
	r.ensure(unfiltered, rheo.Options{})
	stopOld := func() {}
	var filtered []func()
	var owed []rheo.Event
	restartOld := func() {
		stopOld()
		stopOld = r.startRoute(unfiltered, "a", "b")
	}
	stopNew := func() {
		for _, stop := range filtered {
			stop()
		}
		filtered = nil
		time.Sleep(noticeTime)
	}
	for range 10 {
		step := choose(random, "start new", "stop new", "stop new", "restart old", "stop old")
		r.t.Log(step)
		switch step {
		case "start new":
			owed = slices.DeleteFunc(owed, func(e rheo.Event) bool { return e.Type == "b" })
			filtered = append(filtered, r.startVersion(firstFilter))
			time.Sleep(time.Minute) // running processes reread the settings
		case "stop new":
			stopNew()
		case "restart old":
			restartOld()
		case "stop old":
			stopOld()
		}
		for _, e := range r.publish("ann", "b", "a") {
			if e.Type == "a" || len(filtered) == 0 {
				owed = append(owed, e)
			}
		}
		time.Sleep(choose(random, 0, time.Second, 30*time.Second, 70*time.Second))
	}
	stopNew()
	restartOld()
	r.expectLogOrder(append(owed, r.publish("ann", "b", "a")...))
}

// expectLogOrder checks that the events are handled within a little more than a minute, and that none is overtaken.
func (r *rollout) expectLogOrder(events []rheo.Event) {
	r.t.Helper()
	r.await(r.group(), 70*time.Second)
	var handled []int64
	for _, e := range r.listHandled() {
		handled = append(handled, e.Sequence)
	}
	r.expectCounts(r.group(), len(handled), 0)
	for _, e := range events {
		if !slices.Contains(handled, e.Sequence) || !slices.IsSorted(handled) {
			r.t.Fatalf("want event %d of type %q in order, but the handlers got %v", e.Sequence, e.Type, handled)
		}
	}
}
