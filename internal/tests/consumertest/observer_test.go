package consumertest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// recorder is an observer that keeps all it gets.
type recorder struct {
	metadata map[string]string // for new events

	mu      sync.Mutex
	starts  int
	ends    []observed
	notices []observe.Notice
}

type observed struct {
	observe.Operation
	observe.Result
}

type operationKey struct{}

func (r *recorder) Start(ctx context.Context, operation observe.Operation) context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.starts++
	return context.WithValue(ctx, operationKey{}, operation.Name)
}

func (r *recorder) End(ctx context.Context, operation observe.Operation, result observe.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Value(operationKey{}) != operation.Name {
		panic("End does not get the context of Start")
	}
	r.ends = append(r.ends, observed{operation, result})
}

func (r *recorder) Notice(_ context.Context, notice observe.Notice) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notices = append(r.notices, notice)
}

func (r *recorder) Inject(context.Context) map[string]string { return r.metadata }

// last returns the last operation with this name.
func (r *recorder) last(name string) observed {
	all := r.list(name)
	if len(all) == 0 {
		return observed{}
	}
	return all[len(all)-1]
}

func (r *recorder) list(name string) (all []observed) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.ends {
		if o.Name == name {
			all = append(all, o)
		}
	}
	return all
}

// noticesOf returns the notices of these kinds, such as "dead_letter e1".
func (r *recorder) noticesOf(kinds ...observe.Kind) (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.notices {
		if slices.Contains(kinds, n.Kind) {
			all = append(all, strings.TrimSpace(fmt.Sprintf("%s %s", n.Kind, n.Event.ID)))
		}
	}
	return all
}

// observe gives the testbed a client with an observer.
func (b *testbed) observe() *recorder {
	r := &recorder{}
	b.client = b.newClient(&rheo.Options{Observer: r, ProcessName: "me"})
	b.group = groupOf(b.client)
	return r
}

// The observer gets each call to the store, with what was asked for and what the store has done.
func TestObservedStoreCalls(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{}, func(b *testbed) {
		o := b.observe()
		ctx := b.t.Context()
		b.timing.LeaseDuration = 10 * time.Second
		stream := b.group.Stream()
		_, err := stream.Append(ctx, rheo.Event{ID: "e1"}, rheo.Event{ID: "e2"}, rheo.Event{ID: "e3"})
		b.must(err)
		_, err = stream.Append(ctx, rheo.Event{ID: "e3"}, rheo.Event{ID: "e4"})
		b.must(err)
		b.store.Inject(faultstore.Delay(time.Second), faultstore.Fetch)
		r := b.receiver(nil)
		events := r.receive(10)
		b.must(r.Settle(ctx, rheo.Release(0), events[0]))
		time.Sleep(6 * time.Second) // until the next renewal
		err = r.Settle(ctx, rheo.BatchErrors{nil, nil, rheo.Reject(errHandler), rheo.Release(0)}, events...)
		if !errors.Is(err, rheo.ErrStaleLease) {
			b.t.Errorf("settled an event twice: %v", err)
		}
		r.close()
		settled := o.last("store.settle")
		expectEqual(b.t, "outcomes", settled.Outcomes, []string{"", "acknowledge", "reject", "release"})
		if settled.Result.Count != 3 || settled.Lost != 1 || settled.Operation.Count != 4 {
			b.t.Errorf("settle: %+v", settled)
		}
		if o := o.last("store.renew"); o.Result.Count != 3 || o.Lost != 0 || o.Operation.Count != 3 {
			b.t.Errorf("renew: %+v", o)
		}
		fetched := o.last("store.fetch")
		if fetched.Result.Count != 4 || fetched.Operation.Count != 10 || fetched.Duration != time.Second ||
			fetched.Consumer != "me" || fetched.Group != "group" {
			b.t.Errorf("fetch: %+v", fetched)
		}
		for _, name := range []string{"store.append", observe.OperationAppend} {
			if o := o.last(name); o.Result.Count != 1 || o.Duplicates != 1 || o.Operation.Count != 2 || o.Stream != "stream" {
				b.t.Errorf("%s: %+v", name, o)
			}
		}
		b.observeOtherCalls(o)
	})
}

func (b *testbed) observeOtherCalls(o *recorder) {
	ctx, stream := b.t.Context(), b.group.Stream()
	for _, test := range []struct {
		operation faultstore.Op
		count     int
		call      func() error
	}{
		{faultstore.EnsureStream, 0, func() error { _, err := b.client.EnsureStream(ctx, "another", nil); return err }},
		{faultstore.Streams, 2, func() error { _, err := b.client.Streams(ctx); return err }},
		{faultstore.EnsureGroup, 0, func() error { _, err := stream.EnsureGroup(ctx, "another", nil); return err }},
		{faultstore.Groups, 2, func() error { _, err := stream.Groups(ctx); return err }},
		{faultstore.Query, 3, func() error {
			_, err := rheo.Collect(stream.Query(ctx, rheo.Filter{}, &rheo.QueryOptions{Limit: 3}))
			return err
		}},
		{faultstore.Read, 4, func() error {
			at := rheo.Beginning
			for _, err := range stream.Tail(ctx, rheo.Filter{}, &at) {
				return err
			}
			return nil
		}},
		{faultstore.DeadLetters, 1, func() error { _, err := rheo.Collect(b.group.DeadLetters(ctx, rheo.Filter{})); return err }},
		{faultstore.Repair, 1, func() error { _, err := b.group.Replay(ctx, rheo.Filter{IDs: []string{"e2"}}); return err }},
		{faultstore.Seek, 0, func() error { return b.group.Seek(ctx, rheo.End) }},
	} {
		b.must(test.call())
		if o := o.last(string(test.operation)); o.Name == "" || o.Result.Count != test.count || o.Err != nil || o.Reason != "" {
			b.t.Errorf("%s: %+v", test.operation, o)
		}
	}
	b.store.Inject(faultstore.Fail(fmt.Errorf("%w: %w", rheo.ErrAmbiguous, errHandler)), faultstore.Seek)
	if err := b.group.Seek(ctx, rheo.End); err == nil {
		b.t.Error("Seek did not fail")
	}
	if o := o.last("store.seek"); o.Reason != "ambiguous" || !errors.Is(o.Err, errHandler) {
		b.t.Errorf("a failure: %+v", o)
	}
	if o.starts != len(o.ends) {
		b.t.Errorf("%d starts, %d ends", o.starts, len(o.ends))
	}
}

// The observer can add metadata to new events. That does not change the maps of the caller, and an entry of the event wins.
func TestObservedAppend(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		o.metadata = map[string]string{"traceparent": "00-trace", "tenant": "observer"}
		ctx, stream := b.t.Context(), b.group.Stream()
		given := map[string]string{"tenant": "event"}
		stored, err := stream.Append(ctx, rheo.Event{ID: "with", Metadata: given}, rheo.Event{ID: "without"})
		b.must(err)
		if want := map[string]string{"traceparent": "00-trace", "tenant": "event"}; !maps.Equal(stored[0].Metadata, want) {
			b.t.Errorf("metadata %v, want %v", stored[0].Metadata, want)
		}
		if !maps.Equal(stored[1].Metadata, o.metadata) || len(given) != 1 || len(o.metadata) != 2 {
			b.t.Errorf("metadata %v; given %v, added %v", stored[1].Metadata, given, o.metadata)
		}
		tx := &fakeTx{}
		b.must(stream.AppendTx(ctx, tx, rheo.Event{ID: "in a transaction"}))
		b.must(tx.commit())
		events, err := rheo.Collect(stream.Query(ctx, rheo.Filter{IDs: []string{"in a transaction"}}, nil))
		if err != nil || len(events) != 1 || events[0].Metadata["traceparent"] != "00-trace" {
			b.t.Errorf("appended in a transaction: %v, %v", events, err)
		}
		o.metadata = map[string]string{"\x00": ""}
		if _, err := stream.Append(ctx, rheo.Event{}); !errors.Is(err, rheo.ErrInvalid) {
			b.t.Errorf("the metadata of the observer is not checked: %v", err)
		}
		appended, inTx := o.list(observe.OperationAppend), o.last(observe.OperationAppendTx)
		if o := appended[0]; o.Result.Count != 2 || o.Operation.Count != 2 || o.Err != nil {
			b.t.Errorf("append: %+v", o)
		}
		if inTx.Result.Count != 1 || appended[1].Reason != "invalid" {
			b.t.Errorf("append in a transaction: %+v; refused: %+v", inTx, appended[1])
		}
	})
}

// Calls to the store in a transaction have names of their own, because a rollback can take back what they did.
func TestObservedTransaction(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		b.append("e")
		r := b.receiver(nil)
		event, tx := r.receiveAll(1)[0], &fakeTx{}
		b.must(b.group.Stream().AppendTx(b.t.Context(), tx, rheo.Event{}))
		b.must(rheo.AckTx(b.t.Context(), tx, event))
		if o := o.last("store.append_tx"); o.Result.Count != 1 {
			b.t.Errorf("append: %+v", o)
		}
		expectEqual(b.t, "outcomes", o.last("store.settle_tx").Outcomes, []string{"acknowledge"})
		if others := append(o.list("store.append"), o.list("store.settle")...); len(others) > 0 {
			b.t.Errorf("outside the transaction: %+v", others)
		}
		r.close()
	})
}

// A handler gets the context of the observer. The observer gets the outcome.
func TestObservedHandlers(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2, MinRetryDelay: time.Hour}, func(b *testbed) {
		o := b.observe()
		b.append("finished", "retried", "rejected", "panicked", "lost")
		run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
			if ctx.Value(operationKey{}) != observe.OperationHandle {
				b.t.Error("the handler does not have the context of the observer")
			}
			time.Sleep(time.Second)
			switch d.ID {
			case "retried":
				return errHandler
			case "rejected":
				return rheo.Reject(errHandler)
			case "panicked":
				panic("in the handler")
			case "lost":
				b.seek(rheo.End)
				time.Sleep(20 * time.Second)
			}
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		time.Sleep(time.Minute)
		run.stop()
		want := map[string]struct{ outcome, reason string }{
			"finished": {"acknowledge", ""}, "retried": {"retry", "error"}, "rejected": {"reject", "error"},
			"panicked": {"retry", "panic"}, "lost": {"", ""},
		}
		handled := o.list(observe.OperationHandle)
		for _, o := range handled {
			event := o.Events[0]
			if got := want[event.ID]; o.Outcomes[0] != got.outcome || o.Reason != got.reason || (o.Err == nil) != (got.reason == "") {
				b.t.Errorf("%s: %+v", event.ID, o.Result)
			}
			if event.Attempt != 1 || event.Timestamp.IsZero() || o.Consumer != "me" || o.Group != "group" || o.Duration < time.Second {
				b.t.Errorf("%s: %+v", event.ID, o)
			}
		}
		if len(handled) != len(want) {
			b.t.Errorf("%d handlers", len(handled))
		}
		expectEqual(b.t, "notices", o.noticesOf(observe.LeasesLost, observe.DeadLetter), []string{"dead_letter rejected", "leases_lost"})
	})
}

// A batch handler is one operation with several events.
func TestObservedBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		b.append("e1", "e2", "e3")
		run := b.startBatches(func(context.Context, []*rheo.Delivery) error {
			return rheo.BatchErrors{nil, errHandler, rheo.Release(time.Hour)}
		}, &rheo.ConsumerOptions{BatchSize: 3})
		synctest.Wait()
		run.stop()
		handled := o.last(observe.OperationHandle)
		expectEqual(b.t, "outcomes", handled.Outcomes, []string{"acknowledge", "retry", "release"})
		if len(handled.Events) != 3 || handled.Reason != "error" {
			b.t.Errorf("%+v", handled)
		}
	})
}

// The observer gets notices about the life of a receiver and its store.
func TestObservedNotices(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.timing.LeaseDuration = 10 * time.Second
		o := b.observe()
		r := b.receiver(nil)
		b.append("e")
		event := r.receiveAll(1)[0]
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Renew)
		time.Sleep(6 * time.Second)
		endOutage()
		time.Sleep(6 * time.Second)
		b.must(r.Settle(b.t.Context(), errHandler, event)) // the last attempt
		r.close()
		expectEqual(b.t, "notices", o.noticesOf(
			observe.Started, observe.Stopping, observe.Stopped, observe.StoreUnavailable, observe.StoreAvailable, observe.DeadLetter,
		), []string{"started", "store_unavailable", "store_available", "dead_letter e", "stopping", "stopped"})
		for _, n := range o.notices {
			if n.Stream != "stream" || n.Group != "group" || n.Consumer != "me" || (n.Err != nil) != (n.Kind == observe.StoreUnavailable) {
				b.t.Errorf("%+v", n)
			}
		}
	})
}

// If Run fails, the last notice has the error.
func TestObservedFailure(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		o := b.observe()
		b.append("e")
		run := b.start(func(context.Context, *rheo.Delivery) error {
			b.store.Inject(faultstore.Fail(rheo.ErrNotFound), faultstore.Fetch)
			return nil
		}, nil)
		if err := run.wait(); !errors.Is(err, rheo.ErrNotFound) {
			b.t.Errorf("Run: %v", err)
		}
		expectEqual(b.t, "notices", o.noticesOf(observe.Started, observe.Stopping, observe.Stopped), []string{"started", "stopping", "stopped"})
		if last := o.notices[len(o.notices)-1]; last.Kind != observe.Stopped || !errors.Is(last.Err, rheo.ErrNotFound) {
			b.t.Errorf("the last notice: %+v", last)
		}
	})
}

// interruptedStore cuts each fetch short after it has leased its events.
type interruptedStore struct{ rheo.Store }

func (s interruptedStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	report.Err = rheo.ErrUnavailable
	return deliveries, report, err
}

func TestObserverSeesInterruptedFetch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		observer := new(recorder)
		client := inOwnProcess(rheo.New(interruptedStore{b.store}, &rheo.Options{Observer: observer}))
		b.append("e1")
		run := b.run(rheo.NewConsumer(groupOf(client), newCalls().of(nil), nil))
		b.pass(time.Second)
		run.stop()
		b.expectLag(0)
		isFailedFetch := func(o observed) bool { return o.Name == "store.fetch" && errors.Is(o.Err, rheo.ErrUnavailable) }
		if !slices.ContainsFunc(observer.ends, isFailedFetch) {
			t.Error("the observer saw no failed fetch")
		}
	})
}
