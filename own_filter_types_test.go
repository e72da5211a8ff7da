package rheo_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// startVersion runs a process that has a handler for each type of the config's filter.
func (r *rollout) startVersion(config rheo.GroupConfig) (stop func()) {
	handlers := make(map[string]rheo.Handler)
	for _, name := range config.Filter.Types {
		handlers[name] = func(ctx context.Context, d *rheo.Delivery) error { return r.record(ctx, d, 0) }
	}
	stop = r.consume("consumer", r.ensure(config, rheo.Options{}), rheo.HandleTypes(handlers), nil)
	synctest.Wait()
	return stop
}

func (r *rollout) group() *rheo.Group {
	return rheo.New(r.store, nil).Stream("orders").Group("billing")
}

func (r *rollout) expectTypes(want ...string) {
	r.t.Helper()
	info, err := r.group().Info(r.t.Context())
	if err != nil || !slices.Equal(slices.Sorted(slices.Values(info.Config.Filter.Types)), want) {
		r.t.Fatalf("the stored types are %q, %v; want %q", info.Config.Filter.Types, err, want)
	}
}

var allTypes = []string{"a", "b", "c", "d"}

// In any series of deploys, every event that the newest version asks for is handled, no key stays blocked, there is no
// dead letter, and the group ends up with the newest version's filter.
func TestGeneratedDeploys(t *testing.T) {
	t.Parallel()
	random := newRandom(t)
	for i := range tier.Size(12, 600) {
		raises := []string{"never", "always", "never", "for removals"}[i%4]
		seed := random.Uint64()
		t.Run(fmt.Sprint(i, " raises the revision ", raises), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { playDeploys(t, rand.New(rand.NewPCG(seed, 0)), raises) })
		})
	}
}

func playDeploys(t *testing.T, random *rand.Rand, raises string) {
	t.Helper()
	r := &rollout{t: t, store: memstore.New(nil)}
	current := choose(random,
		rheo.GroupConfig{MaxAttempts: 1},
		rheo.GroupConfig{Ordering: rheo.OrderingKey},
		rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 1},
		rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true},
		rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 1})
	current.Filter.Types = allTypes[:2]
	if raises != "never" {
		current.Revision = 1
	}
	processes := []func(){r.startVersion(current), r.startVersion(current)}
	group := r.group()
	var wanted []rheo.Event
	publish := func(types ...string) {
		for _, name := range types {
			events, err := group.Stream().Append(t.Context(), rheo.Event{Type: name, Key: choose(random, "ann", "bob")})
			r.must(events, err)
			if slices.Contains(current.Filter.Types, name) {
				wanted = append(wanted, events...)
			}
		}
	}

	old := current
	for range 4 {
		types := changeTypes(random, current.Filter.Types, old.Filter.Types)
		old = current
		current.Filter.Types = types
		removes := slices.ContainsFunc(old.Filter.Types, func(name string) bool { return !slices.Contains(types, name) })
		if raises == "always" || raises == "for removals" && removes {
			current.Revision++
		}
		t.Logf("deploying %q over %q", types, old.Filter.Types)
		oldProcesses := processes
		processes = []func(){r.startVersion(current)}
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
				oldProcesses = append(oldProcesses, r.startVersion(old))
			case "replace new":
				processes = append(processes, r.startVersion(current))
				processes[0]()
				processes = processes[1:]
			}
		}
		if random.IntN(2) == 0 { // otherwise an old process may have been the last to start
			processes = append(processes, r.startVersion(current))
		}
		publish(allTypes...)
		r.await(group, 25*time.Second)
		r.expectTypes(types...)
		handled := r.listHandled()
		r.expectCounts(group, len(handled), 0)
		for _, e := range wanted {
			if !slices.ContainsFunc(handled, func(h rheo.Event) bool { return h.ID == e.ID }) {
				t.Fatalf("event %d of type %q was skipped", e.Sequence, e.Type)
			}
		}
	}
}

// changeTypes adds, removes or renames a type, or rolls back to the previous types.
func changeTypes(random *rand.Rand, types, previous []string) []string {
	for {
		added := choose(random, allTypes...)
		removed := choose(random, types...)
		rest := slices.DeleteFunc(slices.Clone(types), func(name string) bool { return name == removed })
		next := choose(random, slices.Concat(types, []string{added}), rest, slices.Concat(rest, []string{added}), previous)
		next = slices.Compact(slices.Sorted(slices.Values(next)))
		if len(next) > 0 && !slices.Equal(next, types) {
			return next
		}
	}
}

// publishAndExpect publishes an event of type "b", and checks the stored types a little later.
func (r *rollout) publishAndExpect(types ...string) {
	r.t.Helper()
	r.must(r.group().Stream().Append(r.t.Context(), rheo.Event{Type: "b"}))
	time.Sleep(22 * time.Second)
	r.expectTypes(types...)
}

func TestFilterWithoutRevision(t *testing.T) {
	t.Parallel()
	narrow := rheo.GroupConfig{Filter: withTypes("a")}
	wide := rheo.GroupConfig{Filter: withTypes("a", "b")}
	for name, play := range map[string]func(r *rollout){
		"a removed type leaves the filter when nobody asks for it": func(r *rollout) {
			stopOld := r.startVersion(wide)
			r.startVersion(narrow)
			r.publishAndExpect("a", "b")
			stopOld()
			r.publishAndExpect("a")
			r.expectCounts(r.group(), 1, 0)
		},
		"workers with different types share a group": func(r *rollout) {
			r.startVersion(narrow)
			r.startVersion(rheo.GroupConfig{Filter: withTypes("b")})
			r.startVersion(narrow)
			r.publishAndExpect("a", "b")
			r.expectCounts(r.group(), 1, 0)
		},
		"a canary restarts beside an old process that has restarted": func(r *rollout) {
			stopCanary := r.startVersion(wide)
			r.startVersion(narrow)
			for handled := 1; handled <= 3; handled++ {
				stopCanary()
				r.must(r.group().Stream().Append(r.t.Context(), rheo.Event{Type: "b"}))
				time.Sleep(15 * time.Second)
				stopCanary = r.startVersion(wide)
				time.Sleep(5 * time.Minute)
				r.expectCounts(r.group(), handled, 0)
			}
		},
		"the type of a canary stays while the canary is down": func(r *rollout) {
			r.startVersion(narrow)
			r.startVersion(wide)()
			r.must(r.group().Stream().Append(r.t.Context(), rheo.Event{Type: "b"}))
			time.Sleep(time.Minute)
			r.expectTypes("a", "b")
		},
		"a process that reports no filter may want any type": func(r *rollout) {
			stopOld := r.startVersion(wide)
			r.startVersion(narrow)
			stop := r.start("consumer", r.group(), wide.Filter)
			stopOld()
			r.publishAndExpect("a", "b")
			stop()
			r.publishAndExpect("a")
		},
		"the filter of an operator stays": func(r *rollout) {
			stopOld := r.startVersion(wide)
			r.startVersion(narrow)
			r.ensure(rheo.GroupConfig{Filter: withTypes("a", "b", "c")}, rheo.Options{IsOperator: true})
			stopOld()
			r.publishAndExpect("a", "b", "c")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { play(&rollout{t: t, store: memstore.New(nil)}) })
		})
	}
}

// hangingSchedule never answers a request for scheduled events.
type hangingSchedule struct{ *memstore.Store }

func (hangingSchedule) Scheduled(ctx context.Context, _ store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestLostTypeWithEventsIsLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New(nil)
		r := &rollout{t: t, store: memory}
		group := r.ensure(rheo.GroupConfig{Filter: withTypes("a", "b", "c", "d")}, rheo.Options{})
		stream := group.Stream()
		r.must(stream.Append(t.Context(), rheo.Event{Type: "b"}, rheo.Event{Type: "c"}))
		stop := r.consume("consumer", group, func(_ context.Context, d *rheo.Delivery) error {
			if d.Type == "b" {
				return rheo.Release(time.Hour)
			}
			return nil
		}, nil)
		synctest.Wait()
		stop()
		r.must(stream.Append(t.Context(), rheo.Event{Type: "a"}, rheo.Event{Type: "b"}, rheo.Event{Type: "other"}))
		r.must(stream.Schedule(t.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: rheo.Event{Type: "b"}}))
		deploy := func(types ...string) string {
			var log bytes.Buffer
			r.ensure(rheo.GroupConfig{Filter: withTypes(types...)}, rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			_, warning, _ := strings.Cut(log.String(), "the filter has lost types")
			return warning
		}
		if warning := deploy("a", "b", "d"); warning != "" {
			t.Errorf("a type without events has caused the warning %q", warning)
		}
		if warning := deploy("a", "d"); !strings.Contains(warning, "types=[b] scheduled_at_least=1 unhandled_at_least=2") {
			t.Errorf("the warning is %q", warning)
		}
		r.store = hangingSchedule{memory}
		began := time.Now()
		deploy("a")
		if time.Since(began) > time.Second {
			t.Errorf("the start has taken %v", time.Since(began))
		}
	})
}
