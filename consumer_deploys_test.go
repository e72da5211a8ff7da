package rheo_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// startVersion runs a process that has a handler for each type of the config's filter, and ignores the retired types.
func (r *rollout) startVersion(config rheo.GroupConfig, retired ...string) (stop func()) {
	handlers := []rheo.TypeHandler{rheo.Ignore(retired...)}
	for _, name := range config.Filter.Types {
		handlers = append(handlers, rheo.NewType[int](name).Handle(r.record))
	}
	config.Filter = rheo.FilterFor(handlers...)
	stop = r.consume("consumer", r.ensure(config, rheo.Options{}), rheo.Route(handlers...), nil)
	synctest.Wait()
	return stop
}

func (r *rollout) group() *rheo.Group {
	return rheo.New(r.store, nil).Stream("orders").Group("billing")
}

// publish appends an event of each type with the given key.
func (r *rollout) publish(key string, types ...string) (events []rheo.Event) {
	r.t.Helper()
	for _, name := range types {
		appended, err := r.group().Stream().Append(r.t.Context(), rheo.NewType[int](name).New(key, 1))
		r.must(appended, err)
		events = append(events, appended...)
	}
	return events
}

func (r *rollout) listDeadLetters() []rheo.DeadLetter {
	r.t.Helper()
	letters, err := rheo.Collect(r.group().DeadLetters(r.t.Context(), rheo.Filter{}))
	r.must(letters, err)
	return letters
}

var allTypes = []string{"a", "b", "c", "d"}

// In any series of deploys, rollbacks and canaries, an event of a type that the filter has listed is handled or becomes
// a dead letter, and no key stays blocked. If the versions retire their types, only a rollback makes dead letters.
func TestGeneratedDeploys(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	random := newRandom(t)
	for i := range tier.Size(24, 600) {
		revisions := []string{"no", "one", "rising"}[i%3]
		retires := i%2 == 0
		seed := random.Uint64()
		t.Run(fmt.Sprint(i, " with ", revisions, " revision, retires types: ", retires), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { playDeploys(t, rand.New(rand.NewPCG(seed, 0)), revisions, retires) })
		})
	}
}

// version is one version of a program.
type version struct {
	config  rheo.GroupConfig
	retired []string
}

func (v *version) asksFor(name string) bool {
	return slices.Contains(v.config.Filter.Types, name) || slices.Contains(v.retired, name)
}

func playDeploys(t *testing.T, random *rand.Rand, revisions string, retires bool) {
	t.Helper()
	r := &rollout{t: t, store: memstore.New(nil)}
	current := version{config: choose(random,
		rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: 1},
		rheo.GroupConfig{Ordering: rheo.OrderingKey},
		rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 1},
		rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 1})}
	current.config.Filter.Types = allTypes[:2]
	if revisions != "no" {
		current.config.Revision = 1
	}
	var listed, retired []string // by any version so far
	start := func(v version) (stop func()) {
		listed = slices.Concat(listed, v.config.Filter.Types)
		retired = slices.Concat(retired, v.retired)
		return r.startVersion(v.config, v.retired...)
	}
	var owed []rheo.Event
	publish := func(types ...string) {
		for _, e := range r.publish(choose(random, "ann", "bob"), types...) {
			if slices.Contains(listed, e.Type) {
				owed = append(owed, e)
			}
		}
	}

	processes := []func(){start(current), start(current)}
	previous := current
	for range 4 {
		old := current
		next := previous // a rollback
		if random.IntN(3) > 0 {
			next = changeHandlers(random, &old, retires)
			if revisions == "rising" {
				next.config.Revision++
			}
		}
		t.Logf("deploying %q over %q", next.config.Filter.Types, old.config.Filter.Types)
		oldProcesses := processes
		processes = []func(){start(next)}
		publish(allTypes...)
		time.Sleep(choose(random, 0, 5*time.Second))
		if random.IntN(4) == 0 {
			t.Log("withdrawing the canary")
			old, next = next, old
			oldProcesses, processes = processes, oldProcesses
		}
		previous = old
		current = next
		for len(oldProcesses) > 0 {
			publish(choose(random, allTypes...), choose(random, allTypes...))
			time.Sleep(choose(random, 0, time.Second, 12*time.Second))
			step := choose(random, "stop old", "stop old", "stop old", "restart old", "add old", "replace new")
			t.Log(step)
			if step == "stop old" || step == "restart old" {
				oldProcesses[0]()
				oldProcesses = oldProcesses[1:]
			}
			switch step {
			case "restart old", "add old":
				oldProcesses = append(oldProcesses, start(old))
			case "replace new":
				processes = append(processes, start(current))
				processes[0]()
				processes = processes[1:]
			}
		}
		publish(allTypes...)
		r.await(r.group(), 20*time.Minute)

		outcomes := make(map[string]string)
		for _, e := range r.listHandled() {
			outcomes[e.ID] = "handled"
		}
		for _, letter := range r.listDeadLetters() {
			outcomes[letter.ID] = "dead"
		}
		for _, e := range owed {
			if outcomes[e.ID] == "" && !slices.Contains(retired, e.Type) {
				t.Fatalf("event %d of type %q was skipped", e.Sequence, e.Type)
			}
			if outcomes[e.ID] == "dead" && current.asksFor(e.Type) {
				t.Fatalf("event %d of type %q is a dead letter, although a process has always asked for it", e.Sequence, e.Type)
			}
		}
		owed = nil
	}
}

// changeHandlers returns a version that adds, removes or renames a type.
func changeHandlers(random *rand.Rand, old *version, retires bool) version {
	types := old.config.Filter.Types
	for {
		added := choose(random, allTypes...)
		removed := choose(random, types...)
		rest := slices.DeleteFunc(slices.Clone(types), func(name string) bool { return name == removed })
		changed := choose(random, slices.Concat(types, []string{added}), rest, slices.Concat(rest, []string{added}))
		changed = slices.Compact(slices.Sorted(slices.Values(changed)))
		if len(changed) == 0 || slices.Equal(changed, types) {
			continue
		}
		next := version{config: old.config}
		next.config.Filter.Types = changed
		if retires {
			next.retired = slices.DeleteFunc(slices.Concat(old.retired, types), func(name string) bool { return slices.Contains(changed, name) })
		}
		return next
	}
}

func TestTypeThatNobodyAsksFor(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	narrow := rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: withTypes("a")}
	wide := rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: withTypes("a", "b")}
	// expectUnblocked checks that three events of type "b" delay their key only once, and for less than the limit.
	expectUnblocked := func(r *rollout, limit time.Duration) {
		r.t.Helper()
		handled := len(r.listHandled())
		r.publish("ann", "b", "b", "b", "a")
		r.await(r.group(), limit)
		r.expectCounts(r.group(), handled+1, 3)
		reason := r.listDeadLetters()[0].Reason
		if !strings.Contains(reason, "run a version that asks for it") || !strings.Contains(reason, "rheo.Ignore") {
			r.t.Errorf("the reason %q lacks a remedy", reason)
		}
	}
	// expectLeftForNewVersion checks that an old version's drain leaves an event of type "b", and the one behind it.
	expectLeftForNewVersion := func(r *rollout) {
		r.t.Helper()
		stop := r.start("drain", r.ensure(narrow, rheo.Options{}), narrow.Filter)
		time.Sleep(time.Minute)
		stop()
		r.expectCounts(r.group(), 0, 0)
		r.start("drain", r.ensure(wide, rheo.Options{}), wide.Filter)
		r.await(r.group(), 5*time.Minute)
		r.expectCounts(r.group(), 2, 0)
	}
	for name, play := range map[string]func(r *rollout){
		"a removed handler": func(r *rollout) {
			r.startVersion(wide)()
			r.startVersion(narrow)
			expectUnblocked(r, 25*time.Second)
		},
		"a removed handler in a group that retries forever": func(r *rollout) {
			r.startVersion(wide)()
			unlimited := narrow
			unlimited.MaxAttempts = -1
			r.startVersion(unlimited)
			r.publish("ann", "b", "a")
			time.Sleep(time.Hour)
			r.expectCounts(r.group(), 0, 0)
			r.startVersion(wide)
			r.await(r.group(), time.Hour)
			r.expectCounts(r.group(), 2, 0)
		},
		"a withdrawn canary": func(r *rollout) {
			r.startVersion(narrow)
			stopCanary := r.startVersion(wide)
			for range 20 {
				r.publish("bob", "b")
				time.Sleep(5 * time.Second)
			}
			stopCanary()
			expectUnblocked(r, 6*time.Minute)
		},
		"a version whose consumers never start": func(r *rollout) {
			r.startVersion(narrow)
			r.ensure(wide, rheo.Options{})
			expectUnblocked(r, 6*time.Minute)
		},
		"a version whose consumers start after its publishers": func(r *rollout) {
			r.startVersion(narrow)
			r.ensure(wide, rheo.Options{})
			r.publish("ann", "b", "a")
			time.Sleep(4 * time.Minute)
			r.expectCounts(r.group(), 0, 0)
			r.startVersion(wide)
			r.await(r.group(), 10*time.Second)
			r.expectCounts(r.group(), 2, 0)
		},
		"a canary restarts beside an old process that has restarted": func(r *rollout) {
			stopCanary := r.startVersion(wide)
			r.startVersion(narrow)
			for handled := 1; handled <= 3; handled++ {
				stopCanary()
				r.publish("ann", "b")
				time.Sleep(15 * time.Second)
				stopCanary = r.startVersion(wide)
				time.Sleep(5 * time.Minute)
				r.expectCounts(r.group(), handled, 0)
			}
		},
		"workers with different types share a group": func(r *rollout) {
			r.startVersion(narrow)
			r.startVersion(rheo.GroupConfig{Filter: withTypes("b")})
			r.startVersion(narrow)
			r.publish("ann", "b", "a", "b")
			r.await(r.group(), time.Minute)
			r.expectCounts(r.group(), 3, 0)
		},
		"a drain": func(r *rollout) {
			r.ensure(wide, rheo.Options{})
			r.start("drain", r.ensure(narrow, rheo.Options{}), narrow.Filter)
			expectUnblocked(r, 10*time.Minute)
		},
		"a drain long after a rollback": func(r *rollout) {
			r.ensure(wide, rheo.Options{})
			r.publish("ann", "b", "b", "b", "a")
			time.Sleep(time.Hour)
			r.start("drain", r.ensure(narrow, rheo.Options{}), narrow.Filter)
			r.await(r.group(), 5*time.Second)
			r.expectCounts(r.group(), 1, 3)
		},
		"an old drain meets a new event": func(r *rollout) {
			r.ensure(wide, rheo.Options{})
			time.Sleep(time.Hour)
			r.publish("ann", "b", "a")
			expectLeftForNewVersion(r)
		},
		"an old drain meets a backlog after a type was added": func(r *rollout) {
			r.ensure(narrow, rheo.Options{})
			r.publish("ann", "b", "a")
			time.Sleep(time.Hour)
			r.ensure(wide, rheo.Options{})
			expectLeftForNewVersion(r)
		},
		"an event without a key is retried, since it blocks nothing": func(r *rollout) {
			r.startVersion(wide)()
			r.startVersion(narrow)
			r.publish("", "b")
			time.Sleep(3 * time.Minute)
			r.expectCounts(r.group(), 0, 0)
			r.await(r.group(), 10*time.Minute)
			r.expectCounts(r.group(), 0, 1)
		},
		"StrictOrder blocks the key until the type is retired": func(r *rollout) {
			r.startVersion(wide)()
			strict := narrow
			strict.StrictOrder = true
			stop := r.startVersion(strict)
			r.publish("ann", "b", "a")
			time.Sleep(time.Hour)
			r.expectCounts(r.group(), 0, 0)
			stop()
			r.startVersion(strict, "b")
			r.await(r.group(), time.Hour)
			r.expectCounts(r.group(), 1, 0)
		},
		"a retired type delays nothing, and a rollback handles it again": func(r *rollout) {
			r.startVersion(wide)()
			stop := r.startVersion(narrow, "b")
			r.publish("ann", "b", "a")
			r.await(r.group(), time.Second)
			r.expectCounts(r.group(), 1, 0)
			stop()
			r.startVersion(wide)
			r.publish("ann", "b")
			r.await(r.group(), time.Second)
			r.expectCounts(r.group(), 2, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { play(&rollout{t: t, store: memstore.New(nil)}) })
		})
	}
}

// watchedHeartbeats counts the reads of the heartbeats, and lets them fail.
type watchedHeartbeats struct {
	*memstore.Store
	reads  atomic.Int64
	isDown atomic.Bool
}

func (s *watchedHeartbeats) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	s.reads.Add(1)
	time.Sleep(time.Millisecond) // in simulated time, a read would otherwise never begin after the fetch
	if s.isDown.Load() {
		return nil, time.Time{}, rheo.ErrUnavailable
	}
	return s.Store.Heartbeats(ctx)
}

func TestTypeIsNotGivenUpWithoutHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &watchedHeartbeats{Store: memstore.New(nil)}
		r := &rollout{t: t, store: s}
		r.startVersion(rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: withTypes("a", "b")})()
		r.startVersion(rheo.GroupConfig{Filter: withTypes("a")})
		r.publish("ann", "b")
		time.Sleep(10 * time.Second)
		s.isDown.Store(true)
		time.Sleep(time.Minute)
		s.isDown.Store(false)
		time.Sleep(10 * time.Second)
		r.expectCounts(r.group(), 0, 0)
		time.Sleep(15 * time.Second)
		r.expectCounts(r.group(), 0, 1)
	})
}

// Each read of the heartbeats blocks the fetch loop, so a backlog must not cost a read per event.
func TestBacklogOfRemovedTypeSharesReadsOfHeartbeats(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const backlog = 500
		s := &watchedHeartbeats{Store: memstore.New(nil)}
		r := &rollout{t: t, store: s}
		r.startVersion(rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: withTypes("a", "b")})()
		r.startVersion(rheo.GroupConfig{Filter: withTypes("a")})
		publishBacklog := func() {
			events := make([]rheo.Event, backlog)
			for i := range events {
				events[i] = rheo.Event{Type: "b", Key: fmt.Sprint(i)}
			}
			r.must(r.group().Stream().Append(t.Context(), events...))
		}
		publishBacklog()
		time.Sleep(10 * time.Second) // the events are still left to other processes
		if s.reads.Load() > backlog/10 {
			t.Errorf("%d reads of the heartbeats for %d waiting events", s.reads.Load(), backlog)
		}
		r.await(r.group(), time.Minute)
		s.reads.Store(0)
		publishBacklog()
		r.await(r.group(), time.Second)
		if s.reads.Load() > backlog/4 { // the events of each fetch share their reads
			t.Errorf("%d reads of the heartbeats for %d rejected events", s.reads.Load(), backlog)
		}
		r.expectCounts(r.group(), 0, 2*backlog)
	})
}

func TestIgnoreAndUpgradesInRoute(t *testing.T) {
	t.Parallel()
	failing := bookedV2.Handle(func(context.Context, *rheo.Delivery, int) error { return rheo.ErrConflict })
	handler := rheo.Route(failing, rheo.Ignore(bookedV1.Name()))
	if err := handler(t.Context(), &rheo.Delivery{Event: bookedV1.New("", 1)}); err != nil {
		t.Errorf("an ignored type has gone through its upgrade: %v", err)
	}
	if err := handler(t.Context(), &rheo.Delivery{Event: bookedV2.New("", 1)}); err == nil {
		t.Error("the newer type was ignored")
	}
}
