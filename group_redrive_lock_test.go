package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// distantStore gives a process random latency. Some of its repairs outlast their lock, and after one of them it is dead.
type distantStore struct {
	*memstore.Store
	mu     sync.Mutex
	random *rand.Rand
	isDead bool
}

func (s *distantStore) pick(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

func (s *distantStore) travel() { time.Sleep(time.Duration(s.pick(30)) * time.Millisecond) }

func (s *distantStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	s.travel()
	defer s.travel()
	return s.Store.Fetch(ctx, r)
}

func (s *distantStore) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	if s.isDead {
		return store.LockResult{}, rheo.ErrUnavailable
	}
	s.travel()
	return s.Store.LockPartition(ctx, r)
}

func (s *distantStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	s.travel()
	if r.Action == store.Redrive {
		time.Sleep(time.Duration(s.pick(300)) * time.Millisecond)
		switch s.pick(20) {
		case 0:
			time.Sleep(4 * time.Second)
		case 1:
			s.isDead = true
			return 0, rheo.ErrUnavailable
		}
	}
	return s.Store.Repair(ctx, r)
}

// liveGroup has consumers that reject half of their deliveries, and check the order of those that they handle.
type liveGroup struct {
	*testing.T
	memory *memstore.Store
	seeds  *distantStore
	mu     sync.Mutex
	latest map[string]int64 // by key
	failed map[string]bool  // by ID
	fixed  int              // redriven events that were handled
}

func (l *liveGroup) newProcess() *rheo.Group {
	s := &distantStore{Store: l.memory, random: rand.New(rand.NewPCG(uint64(l.seeds.pick(1<<30)), 0))}
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream("prices").Group("table")
}

func (l *liveGroup) handle(_ context.Context, d *rheo.Delivery) error {
	l.seeds.travel()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seeds.pick(2) == 0 {
		l.failed[d.ID] = true
		return rheo.Reject(errors.New("a bug"))
	}
	if d.Sequence < l.latest[d.Key] {
		l.Errorf("event %d of %s was handled after event %d", d.Sequence, d.Key, l.latest[d.Key])
	}
	l.latest[d.Key] = d.Sequence
	if l.failed[d.ID] {
		l.fixed++
	}
	return nil
}

func (l *liveGroup) check(err error) {
	if err != nil {
		l.Error(err)
	}
}

// operate checks that a pause and a throttle last for as long as the operator wants.
func (l *liveGroup) operate(ctx context.Context, g *rheo.Group) {
	time.Sleep(time.Duration(l.seeds.pick(3000)) * time.Millisecond)
	until := time.Now().Add(time.Hour)
	records := store.LimitGroup{Stream: "prices", Group: "table"}
	throttle := func(_ rates.Scope, s *rates.State, _ rates.Time) { s.ThrottledUntil = rates.TimeOf(until) }
	isThrottled := l.seeds.pick(3) == 0
	if isThrottled {
		limits := ratestate.Records{Keeper: l.memory, Group: records}
		l.check(limits.Edit(ctx, throttle, rates.Group))
		l.check(limits.AnnounceWait(ctx, rates.TimeOf(until)))
	} else {
		l.check(g.Pause(ctx, "maintenance", until))
	}
	time.Sleep(time.Duration(l.seeds.pick(500)) * time.Millisecond)
	info, err := g.Info(ctx)
	l.check(err)
	if isThrottled != info.ThrottledUntil.Equal(until) || isThrottled == (info.Paused == "maintenance") {
		l.Errorf("the group has the pause %q, and is throttled until %v", info.Paused, info.ThrottledUntil)
	}
	l.check(g.Resume(ctx))
}

func (l *liveGroup) redriveSome(ctx context.Context) {
	time.Sleep(time.Duration(l.seeds.pick(300)) * time.Millisecond)
	g := l.newProcess()
	letters, err := rheo.Collect(g.DeadLetters(ctx, rheo.Filter{}))
	l.check(err)
	letters = slices.DeleteFunc(letters, func(rheo.DeadLetter) bool { return l.seeds.pick(3) == 0 })
	_, err = g.Redrive(ctx, letters...)
	if !errors.Is(err, rheo.ErrConflict) && !errors.Is(err, rheo.ErrUnavailable) {
		l.check(err)
	}
}

func TestRedrivesBesideLiveTrafficKeepTheOrder(t *testing.T) {
	for seed := range uint64(tier.Size(3, 100)) {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			l := &liveGroup{
				T: t, memory: memstore.New(nil), seeds: &distantStore{random: rand.New(rand.NewPCG(seed, 0))},
				latest: make(map[string]int64), failed: make(map[string]bool),
			}
			g := l.newProcess()
			stream, err := g.Stream().Client().EnsureStream(ctx, "prices", &rheo.StreamConfig{Partitions: 2})
			l.check(err)
			_, err = stream.EnsureGroup(ctx, "table", nil)
			l.check(err)

			consuming, stop := context.WithCancel(ctx)
			var consumers, others sync.WaitGroup
			for range 3 {
				consumer := rheo.NewConsumer(l.newProcess(), l.handle, &rheo.ConsumerOptions{IgnoreOutages: true})
				consumers.Go(func() { l.check(consumer.Run(consuming)) })
			}
			end := time.Now().Add(30 * time.Second)
			appendOne := func() {
				l.seeds.travel()
				l.seeds.travel()
				_, err := stream.Append(ctx, rheo.Event{Key: fmt.Sprint(l.seeds.pick(20))})
				l.check(err)
			}
			redrive := func() { l.redriveSome(ctx) }
			for _, step := range []func(){appendOne, redrive, redrive, func() { l.operate(ctx, g) }} {
				others.Go(func() {
					for time.Now().Before(end) {
						step()
					}
				})
			}
			others.Wait()
			time.Sleep(time.Minute)
			info, err := g.Info(ctx)
			l.check(err)
			stop()
			consumers.Wait()
			if info.Unfinished != 0 || l.fixed == 0 {
				t.Errorf("seed %d: %d events are unfinished, and %d redriven ones were handled", seed, info.Unfinished, l.fixed)
			}
		})
	}
}

// There are too many later dead letters to reread them for each step, so only the lock reveals the other redrive.
func TestLargeRedriveNoticesAnotherRedrive(t *testing.T) {
	f := newPriceFeed(t, &rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	f.group = rheo.New(f.memory, nil).Stream("prices").Group("table")
	f.play(0, 3000, settledBadly)
	ctx := rheo.WithProgress(t.Context(), func(changed int64) {
		if changed == 1000 {
			f.settleDue(1000, settledWell)
			_, err := f.group.Redrive(t.Context(), rheo.DeadLetter{Event: rheo.Event{Sequence: 2500}})
			f.check(err)
			f.settleDue(1, settledWell)
		}
	})
	f.expectRedrive(ctx, 1500, 1499)
}

func TestDrainWaitsForARedrivesLock(t *testing.T) {
	for _, duration := range []time.Duration{100 * time.Millisecond, 3 * time.Second, 24 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := newPriceFeed(t, nil)
			_, err := f.group.Stream().Append(t.Context(), rheo.Event{Key: "tea"})
			f.check(err)
			_, err = f.memory.LockPartition(t.Context(), store.LockRequest{Stream: "prices", Group: "table", Token: 1, Duration: duration})
			f.check(err)
			result, err := rheo.NewConsumer(f.group, func(context.Context, *rheo.Delivery) error { return nil }, nil).Drain(t.Context())
			if result.Finished != 1 || err != nil {
				t.Errorf("behind a lock of %v, Drain has returned %+v, %v", duration, result, err)
			}
		})
	}
}

// In a long log, an erasure by key looks for earlier erasures only after the first dead letter.
func TestErasureByKeyInALongLog(t *testing.T) {
	tier.Ordinary(t)
	f := newPriceFeed(t, nil)
	f.group = rheo.New(f.memory, nil).Stream("prices").Group("table")
	f.play(0, 10, settledWell)
	f.play(10, 11, settledBadly)
	f.play(11, 100_100, settledWell)
	_, err := f.group.Stream().EraseKeys(t.Context(), "product-11", "product-100099")
	f.check(err)
	f.expectRedrive(t.Context(), 1, 0)
}
