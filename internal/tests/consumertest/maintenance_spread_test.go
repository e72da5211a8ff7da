package consumertest

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

func TestIdleGroupsSkipOneAfterAnother(t *testing.T) {
	t.Parallel()
	const groups = 19
	withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
		runs := make([]*running, groups)
		for i, name := range numbered("rare", groups) {
			runs[i] = b.startForType(name, succeed)
		}
		defer stopAll(runs)
		b.appendLive(400, "frequent")
		b.store.Forget()
		b.appendLive(200, "frequent")

		fetches := b.store.Calls(faultstore.Fetch)
		if len(fetches) < groups || len(fetches) > 3*groups {
			t.Errorf("%d fetches in two seconds, want one per group and second", len(fetches))
		}
		for i := 1; i < len(fetches); i++ {
			gap := fetches[i].At.Sub(fetches[i-1].At)
			if gap < 30*time.Millisecond {
				t.Fatalf("two groups fetch only %v apart", gap)
			}
		}
		polls := len(b.store.Calls(faultstore.FindDue))
		if polls > 0 {
			t.Errorf("the turns cost %d polls", polls)
		}

		b.pass(3 * time.Second)
		b.store.Forget()
		b.pass(10 * time.Second)
		fetches = b.store.Calls(faultstore.Fetch)
		if len(fetches) > 0 {
			t.Errorf("%d fetches after the stream has become quiet", len(fetches))
		}
	})
}

// Three processes that poll a third of a second apart find an expired lease within that time, however busy the stream is.
func TestSpreadDelaysNoExpiredLease(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, perSecond := range []int{3, 50} {
		withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
			random := rand.New(rand.NewPCG(tier.Seed(t), 0))
			names := numbered("type", 6)
			expiries := b.abandonLeases(names, random)
			var handled atomic.Int64
			checkWait := func(_ context.Context, d *rheo.Delivery) error {
				handled.Add(1)
				wait := time.Since(expiries[d.ID])
				if wait > 350*time.Millisecond {
					t.Errorf("at %d events per second, an expired lease is found after %v", perSecond, wait)
				}
				return nil
			}
			var runs []*running
			for range 3 {
				stream := b.newClient(nil).Stream("stream")
				for _, name := range names {
					runs = append(runs, b.run(rheo.NewConsumer(stream.Group(name), checkWait, nil)))
				}
				b.pass(time.Second / 3)
			}
			defer stopAll(runs)

			gap := time.Second / time.Duration(perSecond)
			for end := time.Now().Add(time.Minute); time.Now().Before(end); {
				b.pass(gap/2 + time.Duration(random.Int64N(int64(gap))))
				b.appendLive(1, "frequent")
			}
			if int(handled.Load()) != len(expiries) {
				t.Errorf("%d of %d events were handled", handled.Load(), len(expiries))
			}
		})
	}
}

// abandonLeases creates a group for each type, with leases that expire within a minute. It returns when each event's
// lease expires.
func (b *testbed) abandonLeases(types []string, random *rand.Rand) map[string]time.Time {
	b.t.Helper()
	expiries := make(map[string]time.Time)
	for _, name := range types {
		_, err := b.direct.Stream().EnsureGroup(b.t.Context(), name, &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{name}}})
		b.must(err)
		for i := range 9 {
			event := b.appendLive(1, name)
			duration := time.Duration(10+5*i)*time.Second + time.Duration(random.Int64N(int64(4*time.Second)))
			request := store.FetchRequest{
				Stream: "stream", Group: name, Consumer: event.ID, Max: 1, LeaseDuration: duration, StoredFilter: true,
			}
			_, _, err := b.inner.Fetch(b.t.Context(), request)
			b.must(err)
			expiries[event.ID] = time.Now().Add(duration)
		}
	}
	return expiries
}

// Without notifications, only polls find new events. They must do so within an interval while busy periods come and go.
func TestSpreadDelaysNoWork(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
		var mu sync.Mutex
		var handled int
		var longest, total time.Duration
		noteWait := func(_ context.Context, d *rheo.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			handled++
			total += time.Since(d.Timestamp)
			longest = max(longest, time.Since(d.Timestamp))
			return nil
		}
		stream := inOwnProcess(rheo.New(polledStore{b.connect(b.store)}, nil)).Stream("stream")
		names := numbered("type", 8)
		runs := make([]*running, len(names))
		for i, name := range names {
			group, err := stream.EnsureGroup(t.Context(), name, &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{name}}})
			b.must(err)
			runs[i] = b.run(rheo.NewConsumer(group, noteWait, nil))
		}
		defer stopAll(runs)

		appended := 0
		for range 10 {
			for range random.IntN(150) {
				b.pass(time.Duration(random.Int64N(int64(200 * time.Millisecond))))
				b.appendLive(1, names[random.IntN(len(names))])
				appended++
			}
			b.pass(time.Duration(random.Int64N(int64(3 * time.Second))))
		}
		b.pass(2 * time.Second)

		mu.Lock()
		defer mu.Unlock()
		mean := total / time.Duration(max(handled, 1))
		if handled != appended || longest > time.Second || mean > 550*time.Millisecond {
			t.Errorf("%d of %d events were handled, after %v on average and %v at most", handled, appended, mean, longest)
		}
		if longest < 900*time.Millisecond {
			t.Errorf("no event waited for more than %v, so the test doesn't depend on polls", longest)
		}
	})
}

// polledStore sends no notifications.
type polledStore struct{ rheo.Store }

func (s polledStore) Unwrap() rheo.Store { return s.Store }

func (polledStore) Notify(string) (notifications <-chan struct{}, stop func()) { return nil, func() {} }
