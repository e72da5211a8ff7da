package rheo_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

// consume runs a process that passes its events to the handler in one of three ways.
func (r *rollout) consume(way string, group *rheo.Group, handler rheo.Handler, options *rheo.ConsumerOptions) (stop func()) {
	batch := func(ctx context.Context, deliveries []*rheo.Delivery) error {
		results := make(rheo.BatchErrors, len(deliveries))
		for i, d := range deliveries {
			results[i] = handler(ctx, d)
			if results[i] != nil { // later events may have the same key, so they must wait
				copy(results[i+1:], slices.Repeat([]error{rheo.Release(0)}, len(deliveries)))
				break
			}
		}
		return results
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		receiver := rheo.NewReceiver(group, nil)
		defer receiver.Close()
		for ctx.Err() == nil {
			switch way {
			case "consumer":
				_ = rheo.NewConsumer(group, handler, options).Run(ctx)
			case "batches":
				_ = rheo.NewBatchConsumer(group, batch, options).Run(ctx)
			case "receiver":
				deliveries, _ := receiver.Receive(ctx, 10)
				_ = receiver.Settle(ctx, batch(ctx, deliveries), deliveries...)
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

func (r *rollout) record(_ context.Context, d *rheo.Delivery, _ int) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handled = append(r.handled, d.Event)
	return nil
}

func (r *rollout) expectCounts(group *rheo.Group, handled int, dead int64) {
	r.t.Helper()
	info, err := group.Info(r.t.Context())
	if err != nil || len(r.listHandled()) != handled || info.DeadLetters != dead {
		r.t.Fatalf("%d events are handled and %d dead, %v; want %d and %d", len(r.listHandled()), info.DeadLetters, err, handled, dead)
	}
}

// versions returns the filter and the handler of the old and of the new program, which both understand "booked" with a
// number. Only the new one understands newEvent.
func (r *rollout) versions(change string) (filters [2]rheo.Filter, handlers [2]rheo.Handler, newEvent rheo.Event) {
	older := bookedV1.Handle(r.record)
	newer := bookedV2.Handle(r.record)
	handlers = [2]rheo.Handler{rheo.Route(older), rheo.Route(newer)}
	newEvent = bookedV2.New("", 1)
	switch change {
	case "filter":
		filters = [2]rheo.Filter{rheo.FilterFor(older), rheo.FilterFor(newer)}
	case "decode":
		for i, version := range []*rheo.Type[int]{bookedV1, bookedV2} {
			handlers[i] = func(ctx context.Context, d *rheo.Delivery) error {
				n, err := version.Decode(d.Event)
				if err != nil {
					return err
				}
				return r.record(ctx, d, n)
			}
		}
	case "payload":
		handlers[1] = rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, _ float64) error { return r.record(ctx, d, 0) })
		newEvent = rheo.Event{Type: "booked", Payload: rheo.JSON(1.5)}
	}
	return filters, handlers, newEvent
}

func TestOldProcessesLeaveEventsToCanary(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	orderings := []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}
	for i, change := range []string{"filter", "route", "decode", "payload"} {
		for j, way := range []string{"consumer", "batches", "receiver"} {
			config := rheo.GroupConfig{Ordering: orderings[(i+j)%3], MaxAttempts: 1, Revision: 1}
			t.Run(fmt.Sprint(change, " ", way, " ", config.Ordering), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { playOneDeploy(t, change, way, config, 3) })
			})
		}
	}
}

func TestManyOldProcessesLeaveEventsToCanary(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		playOneDeploy(t, "filter", "consumer", rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 3, Revision: 1}, 40)
	})
}

func playOneDeploy(t *testing.T, change, way string, config rheo.GroupConfig, oldProcesses int) {
	t.Helper()
	const pairs = 5
	r := &rollout{t: t, store: memstore.New(nil)}
	filters, handlers, newEvent := r.versions(change)
	config.Filter = filters[0]
	for range oldProcesses {
		time.Sleep(time.Second / time.Duration(oldProcesses))
		r.consume(way, r.ensure(config, rheo.Options{}), handlers[0], nil)
	}
	time.Sleep(time.Millisecond) // the canary polls just after an old process
	config.Filter = filters[1]
	group := r.ensure(config, rheo.Options{})
	stopCanary := r.consume(way, group, handlers[1], nil)
	synctest.Wait()

	producer := rheo.New(r.store, nil).Stream("orders")
	newEvent.Key = "ann"
	for range pairs {
		r.must(producer.Append(t.Context(), newEvent, bookedV1.New("ann", 1)))
	}
	r.await(group, time.Hour)
	r.expectCounts(group, 2*pairs, 0)
	bySequence := func(a, b rheo.Event) int { return cmp.Compare(a.Sequence, b.Sequence) }
	if config.Ordering != rheo.OrderingNone && !slices.IsSortedFunc(r.listHandled(), bySequence) {
		t.Error("an event was overtaken")
	}

	stopCanary()
	r.must(producer.Append(t.Context(), newEvent))
	r.await(group, time.Hour)
	r.expectCounts(group, 2*pairs, 1)
}

func TestBadPayloadDoesNotDiscreditCanary(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rollout{t: t, store: memstore.New(nil)}
		_, handlers, newEvent := r.versions("route")
		config := rheo.GroupConfig{MaxAttempts: 1}
		group := r.ensure(config, rheo.Options{})
		r.consume("consumer", group, handlers[1], nil)
		for range 3 {
			r.consume("consumer", r.ensure(config, rheo.Options{}), handlers[0], nil)
		}
		synctest.Wait()
		r.must(group.Stream().Append(t.Context(), rheo.Event{Type: newEvent.Type, Payload: rheo.JSON("text")}))
		r.await(group, 2*time.Minute)
		time.Sleep(time.Minute)
		for range 10 {
			r.must(rheo.New(r.store, nil).Stream("orders").Append(t.Context(), newEvent))
			r.await(group, time.Minute)
		}
		r.expectCounts(group, 10, 1)
	})
}

func TestEventIsNotLeftToProcessOfOtherPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rollout{t: t, store: memstore.New(nil)}
		r.must(rheo.New(r.store, nil).EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 2}))
		_, handlers, newEvent := r.versions("route")
		var group *rheo.Group
		for partition := range 2 {
			group = r.ensure(rheo.GroupConfig{MaxAttempts: 1}, rheo.Options{})
			r.consume("consumer", group, handlers[0], &rheo.ConsumerOptions{Partitions: []int{partition}})
		}
		synctest.Wait()
		r.must(group.Stream().Append(t.Context(), newEvent))
		r.await(group, 5*time.Second)
		r.expectCounts(group, 0, 1)
	})
}

func TestBadPayloadBesideAnotherProcess(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		job, build, eventType string
		waits                 bool
	}{
		"idle":                {job: "0", eventType: "job"},
		"busy":                {job: "30", eventType: "job"},
		"busy, another build": {job: "30", eventType: "job", build: "canary", waits: true},
		"busy, unknown type":  {job: "30", eventType: "refund", waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := &rollout{t: t, store: memstore.New(nil)}
				handler := rheo.Route(rheo.NewType[int]("job").Handle(func(ctx context.Context, d *rheo.Delivery, minutes int) error {
					select {
					case <-time.After(time.Duration(minutes) * time.Minute):
					case <-ctx.Done():
					}
					return r.record(ctx, d, minutes)
				}))
				config := rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 2}
				options := &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1, HandlerTimeout: time.Hour}
				group := r.ensure(config, rheo.Options{Build: c.build})
				r.consume("consumer", group, handler, options)
				r.must(group.Stream().Append(t.Context(), rheo.Event{Type: "job", Key: "bob", Payload: []byte(c.job)}))
				synctest.Wait()
				before := len(r.listHandled())

				r.consume("consumer", r.ensure(config, rheo.Options{}), handler, options)
				r.must(group.Stream().Append(t.Context(),
					rheo.Event{Type: c.eventType, Key: "ann", Payload: rheo.JSON("two")}, rheo.Event{Type: "job", Key: "ann", Payload: rheo.JSON(0)}))
				if c.waits {
					time.Sleep(time.Minute)
					r.expectCounts(group, before, 0)
					return
				}
				time.Sleep(8 * time.Second)
				r.expectCounts(group, before+1, 1)
			})
		})
	}
}
