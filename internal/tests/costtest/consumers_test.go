package costtest

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/observe"
)

// These two are measured in a process that consumes each stream.
const (
	oneEvent   = "one event"
	idleSecond = "an idle second"
)

// These two are measured with a receiver that already runs.
const (
	receiveAndSettle = "Receive and Settle"
	ackTx            = "AckTx"
)

// idleSlack is more than one round of polls costs, because a second can have one round more than another one.
var idleSlack = cost{trips: 20, rows: 500, bytes: 150_000}

// observer counts the calls to the store, which stand for round trips if there is no server.
type observer struct {
	storeCalls atomic.Int64
	settled    chan struct{} // gets a value after each acknowledgement
}

func (o *observer) Start(ctx context.Context, operation observe.Operation) context.Context {
	if strings.HasPrefix(operation.Name, "store.") {
		o.storeCalls.Add(1)
	}
	return ctx
}

func (o *observer) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name != "store.settle" || result.Err != nil {
		return
	}
	select {
	case o.settled <- struct{}{}:
	default:
	}
}

func (*observer) Notice(context.Context, observe.Notice) {}

// startConsumers returns when the group billing of each stream has handled an event.
func (s *shop) startConsumers() (stop func()) {
	s.t.Helper()
	check(s.t, s.billing.Seek(s.t.Context(), rheo.End))
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	s.t.Cleanup(stop)
	handle := func(context.Context, *rheo.Delivery) error { return nil }
	for _, group := range s.listBilling() {
		running.Go(func() {
			if err := rheo.NewConsumer(group, handle, nil).Run(ctx); err != nil && ctx.Err() == nil {
				s.t.Error(err)
			}
		})
	}
	for _, group := range s.listBilling() {
		s.deliverEvent(group.Stream())
	}
	return stop
}

// deliverEvent appends an event, and waits until a consumer has acknowledged it.
func (s *shop) deliverEvent(stream *rheo.Stream) {
	s.t.Helper()
	select {
	case <-s.observer.settled:
	default:
	}
	check(s.t, errorOf(stream.Append(s.t.Context(), s.newEvent())))
	select {
	case <-s.observer.settled:
	case <-time.After(2 * time.Minute):
		s.t.Fatalf("nobody has acknowledged the event in %s", stream.Name())
	}
}

// awaitFirstTrim waits for the round of retention with which a receiver starts. That round reads all groups in the background, and
// would count for the calls that are measured meanwhile.
func (s *shop) awaitFirstTrim() {
	s.t.Helper()
	await.Within(s.t, 2*time.Minute, "retention has looked at the orders", func() bool { return len(s.client.TrimBacklog()) > 0 })
}

// measureReceive returns the cost of receiving and finishing one new event. Billing must have no other event.
func (s *shop) measureReceive(receiver *rheo.Receiver, inTx bool) cost {
	s.t.Helper()
	ctx := s.t.Context()
	check(s.t, errorOf(s.orders.Append(ctx, s.newEvent())))
	return s.measure(func() {
		deliveries, err := receiver.Receive(ctx, 1)
		check(s.t, err)
		if inTx {
			check(s.t, s.inTx(ctx, func(tx rheo.Tx) error { return rheo.AckTx(ctx, tx, deliveries...) }))
		}
		check(s.t, receiver.Settle(ctx, nil, deliveries...))
	})
}

func (s *shop) measureOneEvent() cost {
	return s.measure(func() { s.deliverEvent(s.orders) })
}

func (s *shop) measureIdleSecond() cost {
	began := time.Now()
	c := s.measure(func() { <-time.After(time.Second) })
	millis := time.Since(began).Milliseconds() // a busy machine makes the second longer
	return cost{trips: c.trips * 1000 / millis, rows: c.rows * 1000 / millis, bytes: c.bytes * 1000 / millis}
}
