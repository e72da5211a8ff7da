package consumertest

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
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
	})
}

// Only polls find these events, as they do a peer's retry or expired lease. Busy periods come and go, so that the
// groups keep gaining and losing their delays.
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
