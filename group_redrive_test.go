package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestInterruptedRedriveCanBeRepeated(t *testing.T) {
	group := newDeadLetters(t, memstore.New(nil), 2500)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n, err := group.RedriveAll(rheo.WithProgress(ctx, func(int64) { cancel() }), rheo.Filter{})
	if n != 1000 || !errors.Is(err, rheo.ErrAmbiguous) || !errors.Is(err, context.Canceled) {
		t.Errorf("the interrupted call has returned %d, %v", n, err)
	}
	if n, err := group.RedriveAll(t.Context(), rheo.Filter{}); n != 1500 || err != nil {
		t.Errorf("the second call has returned %d, %v", n, err)
	}
}

// These tests cover what a redrive reads, and what it notices while it runs. The conformance suite has its rules.

// priceFeed is a group on one partition, with a store that counts its calls and the events that it reads.
type priceFeed struct {
	*testing.T
	memory *memstore.Store
	calls  *faultstore.Store
	log    *readCounter
	group  *rheo.Group
}

type readCounter struct {
	rheo.Store
	events int
}

func (c *readCounter) Unwrap() rheo.Store { return c.Store }

func (c *readCounter) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	events, err := c.Store.Read(ctx, r)
	c.events += len(events)
	return events, err
}

func newPriceFeed(t *testing.T, config *rheo.GroupConfig) *priceFeed {
	t.Helper()
	f := &priceFeed{T: t, memory: memstore.New(nil)}
	f.calls = faultstore.New(f.memory)
	f.log = &readCounter{Store: f.calls}
	stream, err := rheo.New(f.log, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(t.Context(), "prices", nil)
	f.check(err)
	f.group, err = stream.EnsureGroup(t.Context(), "table", config)
	f.check(err)
	return f
}

func (f *priceFeed) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// play appends an event for each of the keys from first up to, but not including, end, and settles them all.
func (f *priceFeed) play(first, end int, how store.Settlement) {
	f.Helper()
	for ; first < end; first += 1000 {
		events := make([]rheo.Event, min(1000, end-first))
		for i := range events {
			events[i].Key = fmt.Sprint("product-", first+i)
		}
		_, err := f.group.Stream().Append(f.Context(), events...)
		f.check(err)
		f.settleDue(len(events), how)
	}
}

func (f *priceFeed) settleDue(n int, how store.Settlement) {
	f.Helper()
	for n > 0 {
		deliveries, _, err := f.calls.Fetch(f.Context(), store.FetchRequest{
			Stream: "prices", Group: "table", Consumer: "worker", Max: n, LeaseDuration: time.Hour,
		})
		f.check(err)
		if len(deliveries) == 0 {
			f.Fatalf("%d events are not due", n)
		}
		r := store.SettleRequest{Stream: "prices", Group: "table"}
		for _, d := range deliveries {
			how.Lease = d.Lease
			r.Settlements = append(r.Settlements, how)
		}
		results, err := f.calls.Settle(f.Context(), r)
		f.check(errors.Join(append(results, err)...))
		n -= len(deliveries)
	}
}

// expectRedrive counts only the reads of its own call.
func (f *priceFeed) expectRedrive(ctx context.Context, redriven, left int64) {
	f.Helper()
	f.calls.Forget()
	f.log.events = 0
	n, err := f.group.RedriveAll(ctx, rheo.Filter{})
	isRightError := err == nil
	if left > 0 {
		isRightError = errors.Is(err, rheo.ErrConflict) && strings.Contains(strings.ReplaceAll(err.Error(), ",", ""), fmt.Sprintf(": %d dead letter", left))
	}
	if n != redriven || !isRightError {
		f.Fatalf("RedriveAll has returned %d, %v; want %d redriven and %d left", n, err, redriven, left)
	}
}

var (
	settledWell  = store.Settlement{Outcome: store.Acknowledge}
	settledBadly = store.Settlement{Outcome: store.Reject, Reason: "a bug"}
)

func TestRedriveReadsTheLogOnce(t *testing.T) {
	letters := tier.Size(4000, 20_000)
	others := 4 * letters
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(letters, 2*letters, settledWell) // a part of the log that the redrive doesn't need
	f.play(0, letters, settledBadly)
	f.play(letters, letters+others, settledWell)
	f.play(0, letters/2, settledWell)
	f.expectRedrive(t.Context(), int64(letters/2), int64(letters/2))

	afterLetters := others + letters/2
	if f.log.events != afterLetters {
		t.Errorf("the redrive has read %d events, want the %d that follow the dead letters", f.log.events, afterLetters)
	}
	calls := 0
	for _, op := range []faultstore.Op{faultstore.Read, faultstore.Query, faultstore.Groups, faultstore.Pending, faultstore.DeadLetters, faultstore.Repair} {
		calls += f.calls.Count(op)
	}
	if most := letters / 25; calls > most {
		t.Errorf("the redrive of %d dead letters has made %d calls, want at most %d", letters, calls, most)
	}
}

func TestRedriveStopsReadingOnceAllAreOvertaken(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(0, 1, settledBadly)
	f.play(0, 3000, settledWell)
	f.expectRedrive(t.Context(), 0, 1)
	if f.log.events > 20 {
		t.Errorf("the redrive has read %d events, although the first has settled the question", f.log.events)
	}
}

func TestRedriveWithoutOrderChecksNothing(t *testing.T) {
	for name, c := range map[string]struct {
		config rheo.GroupConfig
		ctx    context.Context //nolint:containedctx // an argument of the call
	}{
		"OrderingNone":    {rheo.GroupConfig{Ordering: rheo.OrderingNone}, t.Context()},
		"MaxPerKey":       {rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxPerKey: 1}, t.Context()},
		"AllowOutOfOrder": {rheo.GroupConfig{Ordering: rheo.OrderingKey}, rheo.AllowOutOfOrder(t.Context())},
	} {
		t.Run(name, func(t *testing.T) {
			f := newPriceFeed(t, &c.config)
			f.play(0, 10, settledBadly)
			f.play(0, 10, settledWell)
			f.expectRedrive(c.ctx, 10, 0)
			for op, want := range map[faultstore.Op]int{
				faultstore.Read: 0, faultstore.Query: 0, faultstore.Pending: 0, faultstore.Groups: 1, faultstore.DeadLetters: 1, faultstore.Repair: 1,
			} {
				if got := f.calls.Count(op); got != want {
					t.Errorf("%d calls of %s, want %d", got, op, want)
				}
			}
		})
	}
}

// duringFirstRead runs act after the store has answered the redrive's first read of the log.
func (f *priceFeed) duringFirstRead(act func()) {
	f.calls.Inject(faultstore.Times(1, func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
		err := next(ctx, c)
		act()
		return err
	}), faultstore.Read)
}

func TestRedriveNoticesEventsThatArriveDuringItsScan(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(0, 100, settledBadly)
	f.play(100, 200, settledWell)
	f.duringFirstRead(func() { f.play(0, 30, settledWell) })
	f.expectRedrive(t.Context(), 70, 30)
}

func TestRedriveNoticesRetriesThatSucceedDuringItsScan(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(0, 2, settledBadly)
	f.play(0, 1, store.Settlement{Outcome: store.Retry, Delay: time.Hour})
	f.play(2, 100, settledWell)
	f.calls.Inject(faultstore.Times(1, func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
		err := next(ctx, c) // the redrive learns that the event is waiting
		_, retryErr := f.group.RetryNow(ctx)
		f.check(retryErr)
		f.settleDue(1, settledWell)
		return err
	}), faultstore.Pending)
	f.expectRedrive(t.Context(), 1, 1)
}

func TestRedriveNoticesEventsThatArriveBetweenItsSteps(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(0, 1500, settledBadly)
	ctx := rheo.WithProgress(t.Context(), func(changed int64) {
		if changed == 1000 {
			f.settleDue(1000, settledWell)
			f.play(990, 1010, settledWell)
		}
	})
	f.expectRedrive(ctx, 1490, 10)
}

func TestEventWithProgressHasOvertaken(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	f.play(0, 1, settledBadly)
	_, err := f.group.Stream().Append(t.Context(), rheo.Event{Key: "product-0"})
	f.check(err)
	receiver := rheo.NewReceiver(f.group, nil)
	deliveries, err := receiver.Receive(t.Context(), 1)
	f.check(err)
	f.check(f.group.Pause(t.Context(), "between two steps", time.Time{}))
	f.check(receiver.Settle(t.Context(), rheo.Continue("half done"), deliveries...))
	f.check(receiver.Close())
	f.expectRedrive(t.Context(), 0, 1)
}

func TestRedriveThatCannotCheckChangesNothing(t *testing.T) {
	for _, op := range []faultstore.Op{faultstore.Read, faultstore.Pending, faultstore.Groups} {
		f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
		f.play(0, 2, settledBadly)
		f.play(0, 1, store.Settlement{Outcome: store.Retry, Delay: time.Hour})
		f.calls.Inject(faultstore.Fail(rheo.ErrUnavailable), op)
		n, err := f.group.RedriveAll(t.Context(), rheo.Filter{})
		if n != 0 || !errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) || f.calls.Count(faultstore.Repair) > 0 {
			t.Errorf("when %s fails, RedriveAll returns %d, %v", op, n, err)
		}
	}
}

// While the call works on the first partition, somebody else redrives and finishes a later dead letter of the second.
func TestRedriveAllRereadsTheDeadLettersOfALaterPartition(t *testing.T) {
	ctx := t.Context()
	f := newPriceFeed(t, nil)
	client := f.group.Stream().Client()
	f.check(f.group.Stream().Delete(ctx))
	stream, err := client.EnsureStream(ctx, "prices", &rheo.StreamConfig{Partitions: 2})
	f.check(err)
	f.group, err = stream.EnsureGroup(ctx, "table", &rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	f.check(err)
	for _, partition := range []int{0, 1, 1} {
		_, err := stream.AppendTo(ctx, partition, rheo.Event{})
		f.check(err)
		f.settleDue(1, settledBadly)
	}
	var once sync.Once
	f.expectRedrive(rheo.WithProgress(ctx, func(int64) {
		once.Do(func() {
			_, err := f.group.Redrive(ctx, rheo.DeadLetter{Event: rheo.Event{Partition: 1, Sequence: 2}})
			f.check(err)
			f.settleDue(2, settledWell)
		})
	}), 1, 1)
}
