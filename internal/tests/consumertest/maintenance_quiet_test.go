package consumertest

import (
	"context"
	"fmt"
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

// quietStore gives only the hints that a test sends, and counts about how many groups it is asked.
type quietStore struct {
	dueStore
	hubs     storeparts.Hubs
	hasHints atomic.Bool
	asked    atomic.Int64
}

func (s *quietStore) Notify(stream string) (hints <-chan struct{}, stop func()) {
	return s.hubs.Stream(stream).Watch()
}

func (s *quietStore) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	s.asked.Add(int64(len(groups)))
	return s.dueStore.FindDue(ctx, groups)
}

func (s *quietStore) FindQuiet(ctx context.Context, groups []store.GroupName) (quiet []store.GroupName, hasHints bool, err error) {
	s.asked.Add(int64(len(groups)))
	for _, g := range groups {
		infos, err := s.Groups(ctx, g.Stream, g.Group)
		if err != nil {
			return nil, false, err
		}
		if infos[0].Unfinished == 0 {
			quiet = append(quiet, g)
		}
	}
	return quiet, s.hasHints.Load(), nil
}

// tenants is a process that consumes 100 streams. All of its groups are quiet.
type tenants struct {
	*testing.T
	store   *quietStore
	client  *rheo.Client
	handled atomic.Int64
}

const tenantCount = 100

func tenantName(i int) string { return fmt.Sprint("tenant-", i) }

func withTenants(t *testing.T, test func(p *tenants)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &tenants{T: t, store: &quietStore{dueStore: dueStore{Store: memstore.New(nil)}}}
		p.store.hasHints.Store(true)
		p.client = inOwnProcess(quietClient(p.store))
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		for i := range tenantCount {
			stream, err := p.client.EnsureStream(t.Context(), tenantName(i), nil)
			p.must(err)
			group, err := stream.EnsureGroup(t.Context(), "group", nil)
			p.must(err)
			consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
				p.handled.Add(1)
				return nil
			}, nil)
			running.Go(func() {
				if err := consumer.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(20*time.Second + 500*time.Millisecond)
		test(p)
	})
}

func (p *tenants) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// appendToAll appends an event to each stream, without a hint.
func (p *tenants) appendToAll() {
	p.Helper()
	for i := range tenantCount {
		_, err := p.client.Stream(tenantName(i)).Append(p.Context(), rheo.Event{})
		p.must(err)
	}
}

func (p *tenants) hintAll() {
	p.store.hubs.WakeAll()
	synctest.Wait()
}

func (p *tenants) expectAllHandled(within time.Duration) {
	p.Helper()
	time.Sleep(within)
	if n := p.handled.Swap(0); n != tenantCount {
		p.Errorf("after %v, %d of %d events are handled", within, n, tenantCount)
	}
}

func TestQuietGroupsArePolledInTurns(t *testing.T) {
	tier.SlowWithRace(t)
	withTenants(t, func(p *tenants) {
		p.store.asked.Store(0)
		time.Sleep(time.Minute)
		if n := p.store.asked.Load(); n != 600 {
			p.Errorf("in a minute, the store was asked about %d groups, want 10 a second", n)
		}
		p.appendToAll()
		p.expectAllHandled(11 * time.Second)
		time.Sleep(time.Minute)
		p.appendToAll() // the process has learnt that these streams get no hints
		p.expectAllHandled(time.Second)
	})
}

func TestGroupsArePolledAfterAHint(t *testing.T) {
	withTenants(t, func(p *tenants) {
		p.hintAll()
		time.Sleep(3 * time.Second)
		p.appendToAll()
		p.expectAllHandled(time.Second)
	})
}

func TestGroupsArePolledWithoutNotifications(t *testing.T) {
	withTenants(t, func(p *tenants) {
		p.store.hasHints.Store(false)
		p.appendToAll()
		p.expectAllHandled(time.Second)
	})
}

// Another process has leased an event of each stream, and has ended.
func TestGroupsWithUnfinishedEventsArePolled(t *testing.T) {
	tier.SlowWithRace(t)
	withTenants(t, func(p *tenants) {
		p.appendToAll()
		for i := range tenantCount {
			_, _, err := p.store.Fetch(p.Context(), store.FetchRequest{Stream: tenantName(i), Group: "group", Max: 1, LeaseDuration: time.Minute})
			p.must(err)
		}
		p.hintAll()
		p.expectAllHandled(time.Minute + time.Second)
	})
}
