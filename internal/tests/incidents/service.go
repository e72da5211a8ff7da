// Package incidents stages production problems. The tests for the command line, the dashboard and the alert rules all
// use the same list, and each must identify the same cause. Run them in a testing/synctest bubble, because an incident
// takes minutes.
package incidents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// The stream and the group that every incident uses.
const (
	Stream = "orders"
	Group  = "billing"
)

// Service is a producer, plus the processes that consume one group.
type Service struct {
	t       *testing.T
	store   rheo.Store
	client  *rheo.Client
	group   *rheo.Group
	running sync.WaitGroup
	stops   []func()

	isFixed     atomic.Bool // disables fault
	handlerTime atomic.Int64
	fault       rheo.Handler
	poolSize    int // if set, new processes run their handlers in transactions on a pool of this size
}

// Start stages the incident in an empty store. The service runs until the test ends.
func (in *Incident) Start(t *testing.T, store rheo.Store) *Service {
	t.Helper()
	s := &Service{t: t, store: store}
	s.client = s.newClient("producer")
	s.handlerTime.Store(int64(10 * time.Millisecond))
	t.Cleanup(s.running.Wait)
	stream, err := s.client.EnsureStream(t.Context(), Stream, &rheo.StreamConfig{Partitions: max(1, in.partitions)})
	s.must(err)
	config := in.config
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	s.group, err = stream.EnsureGroup(t.Context(), Group, &config)
	s.must(err)
	in.stage(s)
	return s
}

func (s *Service) must(err error) {
	if err != nil && s.t.Context().Err() == nil {
		s.t.Error(err)
	}
}

func (s *Service) newClient(process string) *rheo.Client {
	return rheo.New(s.store, &rheo.Options{ProcessName: process, Logger: slog.New(slog.DiscardHandler)})
}

func pass(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// appendEvents appends count events, numbered starting at from, with the keys customer-0, customer-1 and so on.
func (s *Service) appendEvents(from, count, keys int) {
	events := make([]rheo.Event, count)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("o-", from+i), Key: fmt.Sprint("customer-", (from+i)%keys)}
	}
	_, err := s.group.Stream().Append(s.t.Context(), events...)
	s.must(err)
}

func (s *Service) produce(perSecond, keys int) {
	const batches = 5
	s.running.Go(func() {
		for n := 0; pass(s.t.Context(), time.Second/batches) == nil; n += perSecond / batches {
			s.appendEvents(n, perSecond/batches, keys)
		}
	})
}

// consume starts another consumer process.
func (s *Service) consume(options rheo.ConsumerOptions) { s.consumeWith(s.handle, options) }

func (s *Service) consumeWith(handler rheo.Handler, options rheo.ConsumerOptions) {
	ctx, cancel := context.WithCancel(s.t.Context())
	group := s.newClient(fmt.Sprint("worker-", len(s.stops))).Stream(Stream).Group(Group)
	done := make(chan struct{})
	s.stops = append(s.stops, func() {
		cancel()
		<-done
	})
	if s.poolSize > 0 {
		handler = inTransaction(s.poolSize, handler)
	}
	s.running.Go(func() {
		defer close(done)
		s.must(rheo.NewConsumer(group, handler, &options).Run(ctx))
	})
}

func (s *Service) handle(ctx context.Context, d *rheo.Delivery) error {
	if err := pass(ctx, time.Duration(s.handlerTime.Load())); err != nil || s.fault == nil || s.isFixed.Load() {
		return err
	}
	return s.fault(ctx, d)
}

// inTransaction imitates how rheo.InTx uses its connection pool.
func inTransaction(poolSize int, handle rheo.Handler) rheo.Handler {
	inUse := new(atomic.Int64)
	describe := func() storeparts.Pool {
		return storeparts.Pool{Size: poolSize, InUse: int(inUse.Load()), Setting: "pool_max_conns"}
	}
	return func(ctx context.Context, d *rheo.Delivery) error {
		freeConnection := sync.OnceFunc(func() { inUse.Add(-1) })
		release, err := storeparts.BeginTx(ctx, inUse, []*rheo.Delivery{d}, describe, func() error {
			inUse.Add(1)
			return nil
		}, freeConnection)
		if err != nil {
			return err
		}
		defer release()
		defer freeConnection()
		return handle(ctx, d)
	}
}

func (s *Service) stopConsumers() {
	for _, stop := range s.stops {
		stop()
	}
}

func (s *Service) fixHandler() { s.isFixed.Store(true) }

func (s *Service) restart() {
	s.stopConsumers()
	s.fixHandler()
	s.consume(rheo.ConsumerOptions{})
}

// Error is the text of a failing handler's error. It contains markup, which a web page must escape.
const Error = "<b>card</b> service is down"

var errDown = errors.New(Error)

func failIf(isSelected func(*rheo.Delivery) bool, err error) rheo.Handler {
	return func(_ context.Context, d *rheo.Delivery) error {
		if isSelected(d) {
			return err
		}
		return nil
	}
}

func all(*rheo.Delivery) bool { return true }

func isFirst(d *rheo.Delivery) bool { return d.ID == "o-0" }

func isOfOneCustomer(d *rheo.Delivery) bool { return d.Key == "customer-0" }

func hang(ctx context.Context, _ *rheo.Delivery) error { return pass(ctx, 24*time.Hour) }
