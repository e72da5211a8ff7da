package consumertest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// narrowStore has one connection, on which a call of a consumer takes 40 ms. It gives hints, but only those that a test sends.
type narrowStore struct {
	rheo.Store
	hubs       storeparts.Hubs
	connection chan struct{}
	fetches    atomic.Int64
	timeouts   atomic.Int64
}

func (s *narrowStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.hubs.Stream(stream).Watch()
}

func (*narrowStore) FindDue(context.Context, []store.GroupName) ([]store.GroupName, error) {
	return nil, nil
}

func (s *narrowStore) useConnection(ctx context.Context) error {
	select {
	case s.connection <- struct{}{}:
		time.Sleep(40 * time.Millisecond)
		<-s.connection
		return nil
	case <-ctx.Done():
		s.timeouts.Add(1)
		return ctx.Err()
	}
}

func (s *narrowStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	if err := s.useConnection(ctx); err != nil {
		return nil, err
	}
	return s.Store.Groups(ctx, stream, names...)
}

func (s *narrowStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	if err := s.useConnection(ctx); err != nil {
		return nil, store.FetchReport{}, err
	}
	s.fetches.Add(1)
	return s.Store.Fetch(ctx, r)
}

// One call of each consumer takes 8 seconds in all, and a call may take 3.
func TestManyIdleConsumersDoNotTimeOut(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const consumers = 200
		inner := memstore.New(nil)
		narrow := &narrowStore{Store: inner, connection: make(chan struct{}, 1)}
		client := inOwnProcess(quietClient(narrow))
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		for i := range consumers {
			stream, err := quietClient(inner).EnsureStream(t.Context(), tenantName(i), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := stream.EnsureGroup(t.Context(), "group", nil); err != nil {
				t.Fatal(err)
			}
			consumer := rheo.NewConsumer(client.Stream(tenantName(i)).Group("group"), finishEvent, nil)
			running.Go(func() {
				if err := consumer.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		check := func(after string) {
			time.Sleep(90 * time.Second) // calls then have their usual time again
			fetches := narrow.fetches.Swap(0)
			timeouts := narrow.timeouts.Swap(0)
			if fetches != consumers || timeouts != 0 {
				t.Errorf("after %s, %d consumers have fetched, and %d calls have timed out", after, fetches, timeouts)
			}
		}
		check("the start")
		narrow.hubs.WakeAll()
		check("a hint for all")
	})
}
