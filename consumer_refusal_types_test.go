package rheo_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

func playRollouts(t *testing.T, plays map[string]func(r *rollout)) {
	t.Helper()
	for name, play := range plays {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { play(&rollout{t: t, store: memstore.New(nil)}) })
		})
	}
}

func (r *rollout) route(types ...string) rheo.Handler {
	var handlers []rheo.TypeHandler
	for _, name := range types {
		handlers = append(handlers, rheo.NewType[int](name).Handle(r.record))
	}
	return rheo.Route(handlers...)
}

// startRoute runs a process that has a handler for each type, whatever the config's filter says.
func (r *rollout) startRoute(config rheo.GroupConfig, types ...string) (stop func()) {
	stop = r.consume("consumer", r.ensure(config, rheo.Options{}), r.route(types...), nil)
	synctest.Wait()
	return stop
}

// drain is one run of a cron job.
func (r *rollout) drain(config rheo.GroupConfig, types ...string) {
	r.t.Helper()
	began := time.Now()
	r.must(rheo.NewConsumer(r.ensure(config, rheo.Options{}), r.route(types...), nil).Drain(r.t.Context()))
	if time.Since(began) > 10*time.Second {
		r.t.Errorf("a drain has taken %v", time.Since(began))
	}
}

func TestRouteWaitsOncePerType(t *testing.T) {
	t.Parallel()
	plays := make(map[string]func(r *rollout))
	for _, way := range []string{"consumer", "batches", "receiver"} {
		for _, ordering := range []rheo.Ordering{"", rheo.OrderingPartition} {
			plays[way+" "+string(ordering)] = func(r *rollout) {
				var log bytes.Buffer
				options := rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}
				stop := r.consume(way, r.ensure(rheo.GroupConfig{Ordering: ordering}, options), r.route("a"), nil)
				r.publish("ann", "b", "b", "b", "a")
				time.Sleep(4 * time.Minute)
				r.expectCounts(r.group(), 0, 0)
				r.await(r.group(), 90*time.Second)
				time.Sleep(10 * time.Minute)
				r.publish("ann", "b", "a")
				r.await(r.group(), 5*time.Second)
				r.expectCounts(r.group(), 2, 4)
				stop()
				if warnings := strings.Count(log.String(), "no running process handles this type"); warnings != 1 {
					r.t.Errorf("%d warnings, want 1", warnings)
				}
			}
		}
	}
	playRollouts(t, plays)
}

func TestUnhandledTypeDuringDeploys(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	plays := make(map[string]func(r *rollout))
	for lacking, start := range map[string]func(r *rollout, types ...string) (stop func()){
		"Route": func(r *rollout, types ...string) func() { return r.startRoute(rheo.GroupConfig{}, types...) },
		"filter": func(r *rollout, types ...string) func() {
			return r.startVersion(rheo.GroupConfig{Filter: withTypes(types...)})
		},
	} {
		startOld := func(r *rollout) {
			start(r, "a")
			start(r, "a", "b")() // this adds the type to the filter, if there is one
		}
		plays[lacking+": a new handler ends the rejections, even while its canary restarts"] = func(r *rollout) {
			startOld(r)
			r.publish("ann", "b")
			r.await(r.group(), 6*time.Minute)
			stopCanary := start(r, "a", "b")
			for range 20 {
				r.publish("ann", "b")
				time.Sleep(3 * time.Second)
			}
			stopCanary()
			r.publish("ann", "b", "a")
			time.Sleep(30 * time.Second)
			start(r, "a", "b")
			r.await(r.group(), 10*time.Second)
			r.expectCounts(r.group(), 22, 1)
		}
		plays[lacking+": a wait that a handler has ended doesn't count later"] = func(r *rollout) {
			startOld(r)
			for handled := 1; handled <= 2; handled++ {
				r.publish("ann", "b")
				time.Sleep(3 * time.Minute)
				stopCanary := start(r, "a", "b")
				time.Sleep(10 * time.Minute)
				stopCanary()
				r.expectCounts(r.group(), handled, 0)
			}
		}
		plays[lacking+": processes that come and go don't prolong the wait"] = func(r *rollout) {
			startOld(r)
			r.publish("ann", "b", "a")
			for range 6 {
				stop := start(r, "a")
				time.Sleep(time.Minute)
				stop()
			}
			r.expectCounts(r.group(), 1, 1)
		}
	}
	playRollouts(t, plays)
}

func TestUnhandledTypeInOtherGroups(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	// Enough events to open the circuit breaker, if they counted as failures.
	publishBacklog := func(r *rollout) {
		for i := range 30 {
			r.publish(fmt.Sprint(i), "b", "a")
		}
		r.publish("ann", "a")
	}
	keepsWaiting := func(config rheo.GroupConfig) func(r *rollout) {
		return func(r *rollout) {
			stop := r.startRoute(config, "a")
			publishBacklog(r)
			time.Sleep(20 * time.Minute)
			r.expectCounts(r.group(), 1, 0)
			stop()
			r.startRoute(config, "a", "b")
			r.await(r.group(), time.Hour)
			r.expectCounts(r.group(), 61, 0)
		}
	}
	playRollouts(t, map[string]func(r *rollout){
		"StrictOrder":     keepsWaiting(rheo.GroupConfig{StrictOrder: true}),
		"endless retries": keepsWaiting(rheo.GroupConfig{MaxAttempts: -1}),
		"the wait opens no circuit": func(r *rollout) {
			r.startRoute(rheo.GroupConfig{}, "a")
			publishBacklog(r)
			time.Sleep(time.Minute)
			info, err := r.group().Info(r.t.Context())
			if err != nil || len(info.Holds) > 0 {
				r.t.Errorf("holds %v, %v", info.Holds, err)
			}
			r.expectCounts(r.group(), 1, 0)
			r.await(r.group(), 5*time.Minute)
			r.expectCounts(r.group(), 31, 30)
		},
		"an unordered group retries each event": func(r *rollout) {
			r.startRoute(rheo.GroupConfig{Ordering: rheo.OrderingNone}, "a")
			for i := 1; i <= 2; i++ {
				r.publish("ann", "b", "a")
				time.Sleep(3 * time.Minute)
				r.expectCounts(r.group(), i, int64(i-1))
				r.await(r.group(), 10*time.Minute)
			}
		},
		"a drain goes by the age of the event": func(r *rollout) {
			r.ensure(rheo.GroupConfig{MaxAttempts: 1}, rheo.Options{})
			publishBacklog(r)
			for range 2 {
				r.drain(rheo.GroupConfig{}, "a")
				r.expectCounts(r.group(), 1, 0)
				time.Sleep(3 * time.Minute)
			}
			r.drain(rheo.GroupConfig{}, "a")
			r.expectCounts(r.group(), 31, 30)
		},
		"an operator's filter doesn't prolong the wait": func(r *rollout) {
			r.startRoute(rheo.GroupConfig{}, "a")
			r.publish("ann", "b", "b", "b", "a")
			time.Sleep(time.Second)
			r.ensure(rheo.GroupConfig{Filter: withTypes("a")}, rheo.Options{IsOperator: true})
			r.await(r.group(), 6*time.Minute)
		},
		"a batch that fails as a whole keeps its other events": func(r *rollout) {
			known := rheo.NewType[int]("a")
			batch := func(ctx context.Context, deliveries []*rheo.Delivery) error {
				for _, d := range deliveries {
					if _, err := known.Decode(d.Event); err != nil {
						return err
					}
				}
				for _, d := range deliveries {
					r.must(nil, r.record(ctx, d, 0))
				}
				return nil
			}
			group := r.ensure(rheo.GroupConfig{}, rheo.Options{})
			ctx, cancel := context.WithTimeout(r.t.Context(), 7*time.Minute)
			defer cancel()
			r.publish("ann", "b", "a", "a")
			r.must(nil, rheo.NewBatchConsumer(group, batch, nil).Run(ctx))
			r.expectCounts(group, 2, 1)
		},
	})
}

// These are the steps of docs/reference/deployment.md.
func TestDeadLettersOfARollbackCanBeRecovered(t *testing.T) {
	t.Parallel()
	recovers := func(repair func(r *rollout), want ...int64) func(r *rollout) {
		return func(r *rollout) {
			r.startVersion(rheo.GroupConfig{Filter: withTypes("a", "b")})()
			stop := r.startVersion(rheo.GroupConfig{Filter: withTypes("a")})
			r.publish("ann", "b", "a")
			r.publish("bob", "a", "b")
			r.await(r.group(), time.Minute)
			stop()
			r.startVersion(rheo.GroupConfig{Filter: withTypes("a", "b")})
			r.handled = nil
			repair(r)
			r.await(r.group(), time.Minute)
			r.expectCounts(r.group(), len(want)+1, 0)
			var got []int64
			for _, e := range r.listHandled() {
				if e.Key == "ann" {
					got = append(got, e.Sequence)
				}
			}
			if !slices.Equal(got, want) {
				r.t.Errorf("Ann's events were handled in the order %v, want %v", got, want)
			}
		}
	}
	playRollouts(t, map[string]func(r *rollout){
		"out of order": recovers(func(r *rollout) {
			r.must(r.group().RedriveAll(rheo.AllowOutOfOrder(r.t.Context()), withTypes("b")))
		}, 1),
		"in order": recovers(func(r *rollout) {
			n, err := r.group().RedriveAll(r.t.Context(), withTypes("b"))
			if n != 1 || err == nil {
				r.t.Fatalf("%d dead letters were redriven, %v; want only Bob's", n, err)
			}
			r.must(r.group().Replay(r.t.Context(), rheo.Filter{Keys: []string{"ann"}}))
		}, 1, 2),
	})
}
