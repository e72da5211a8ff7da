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
	"github.com/rheo-go/rheo/store"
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
	tier.SlowWithRace(t)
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
		plays[lacking+": a canary that got no event ends the rejections, too"] = func(r *rollout) {
			startOld(r)
			r.publish("ann", "b")
			time.Sleep(20 * time.Minute)
			stopCanary := start(r, "a", "b")
			time.Sleep(10 * time.Minute)
			stopCanary()
			time.Sleep(2 * time.Second)
			r.publish("ann", "b", "b")
			time.Sleep(time.Minute)
			start(r, "a", "b")
			r.await(r.group(), 10*time.Second)
			r.expectCounts(r.group(), 2, 1)
		}
		plays[lacking+": a canary that got events ends the rejections, however long it is gone"] = func(r *rollout) {
			startOld(r)
			r.publish("ann", "b")
			r.await(r.group(), 6*time.Minute)
			canary := r.ensure(unfiltered, rheo.Options{})
			stopCanary := r.consume("consumer", canary, r.route("a", "b"), &rheo.ConsumerOptions{RateLimit: 0.1})
			synctest.Wait()
			for range 3 {
				r.publish("ann", "b")
				r.await(r.group(), time.Minute)
			}
			stopCanary()
			time.Sleep(10 * time.Minute)
			r.publish("ann", "b")
			time.Sleep(10 * time.Second)
			r.expectCounts(r.group(), 3, 1)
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

func TestWaitForUnhandledTypeIsBounded(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	playRollouts(t, map[string]func(r *rollout){
		"restarts": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.publish("ann", "b", "b", "b", "a")
			for range 2 {
				stop := r.startRoute(unfiltered, "a")
				time.Sleep(4 * time.Minute)
				stop()
			}
			r.expectCounts(r.group(), 1, 3)
		},
		"long gaps between deliveries": func(r *rollout) {
			r.startRoute(rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1, Per: 3 * time.Minute}}, "a")
			r.publish("ann", "b", "a")
			r.await(r.group(), 10*time.Minute)
			r.expectCounts(r.group(), 1, 1)
		},
		"peers that keep leaving without having seen the type": func(r *rollout) {
			r.startRoute(unfiltered, "a")
			r.publish("ann", "b", "b", "a")
			for range 13 {
				time.Sleep(70 * time.Second)
				r.must(nil, r.group().Pause(r.t.Context(), "keeps the event from the peer", time.Time{}))
				r.startRoute(unfiltered, "a")()
				r.must(nil, r.group().Resume(r.t.Context()))
			}
			r.expectCounts(r.group(), 1, 2)
		},
		"a store that keeps no progress": func(r *rollout) {
			r.store = withoutProgress{r.store.(*memstore.Store)}
			r.startRoute(unfiltered, "a")
			r.publish("ann", "b", "a")
			time.Sleep(4 * time.Minute)
			r.expectCounts(r.group(), 0, 0)
			r.await(r.group(), 90*time.Second)
		},
		"a canary that restarts gets more time for a waiting event": func(r *rollout) {
			r.startRoute(unfiltered, "a")
			r.publish("ann", "b")
			time.Sleep(4 * time.Minute)
			release := func(context.Context, *rheo.Delivery) error { return rheo.Release(time.Second) }
			stopCanary := r.consume("consumer", r.group(), release, nil)
			time.Sleep(2 * time.Minute)
			stopCanary()
			time.Sleep(time.Minute)
			r.startRoute(unfiltered, "a", "b")
			r.await(r.group(), 10*time.Second)
			r.expectCounts(r.group(), 1, 0)
		},
		"an operator gives up a waiting event": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.publish("ann", "b")
			r.drain(unfiltered, "a")
			r.must(r.group().GiveUpKey(r.t.Context(), "ann"))
			r.drain(unfiltered, "a")
			if letters := r.listDeadLetters(); len(letters) != 1 || letters[0].Reason != "given up by hand" {
				r.t.Errorf("the dead letters are %+v", letters)
			}
		},
		"a failure of its handler ends an event's wait": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.publish("ann", "b")
			r.drain(unfiltered, "a")
			time.Sleep(time.Hour)
			fail := func(_ context.Context, d *rheo.Delivery) error {
				if d.Attempt != 1 || d.LastError != "" || d.Progress != "" {
					r.t.Errorf("the wait shows in attempt %d: %q, %q", d.Attempt, d.LastError, d.Progress)
				}
				return rheo.RetryAfter(time.Minute, rheo.ErrUnavailable)
			}
			r.must(rheo.NewConsumer(r.group(), fail, nil).Drain(r.t.Context()))
			time.Sleep(time.Hour)
			r.drain(unfiltered, "a")
			r.expectCounts(r.group(), 0, 0)
		},
	})
}

type withoutProgress struct{ *memstore.Store }

func (s withoutProgress) Capabilities() store.Capabilities {
	capabilities := s.Store.Capabilities()
	capabilities.KeepsProgress = false
	return capabilities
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
		"drains share one wait": func(r *rollout) {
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
		"a drain leaves an old event of a new type to its next run": func(r *rollout) {
			r.ensure(unfiltered, rheo.Options{})
			r.publish("ann", "b", "a")
			time.Sleep(30 * time.Minute)
			r.drain(unfiltered, "a")
			time.Sleep(time.Hour)
			r.drain(unfiltered, "a", "b")
			r.expectCounts(r.group(), 2, 0)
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
