package pgstore

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// listSkips returns when a new group skips the events of these notices, none of which may wait for more than a second.
func listSkips(t *testing.T, notices []time.Time) (skips []time.Time) {
	t.Helper()
	s := newSkipSchedule(time.Second)
	for _, now := range notices {
		s.noteNewEvents(now)
		delay := s.chooseDelay()
		if delay <= 0 || delay > time.Second {
			t.Fatalf("the delay is %v", delay)
		}
		last := len(skips) - 1
		if last < 0 || !skips[last].After(now) {
			skips = append(skips, now.Add(delay))
		} else if now.Add(delay).Before(skips[last]) {
			skips[last] = now.Add(delay)
		}
	}
	return skips
}

func TestGroupsKeepSkippingAtDifferentMoments(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	now := time.Now().Add(time.Hour)
	notices := make([]time.Time, 30_000) // ten minutes
	for i := range notices {
		now = now.Add(time.Duration(random.Int64N(int64(40 * time.Millisecond))))
		notices[i] = now
	}
	const groups = 20
	moments := make(map[int64]bool)
	for range groups {
		skips := listSkips(t, notices)
		moments[skips[len(skips)-1].UnixMilli()] = true
		seconds := int(now.Sub(notices[0]).Seconds())
		if len(skips) > seconds+2 {
			t.Errorf("a group skips %d times in %d seconds", len(skips), seconds)
		}
	}
	if len(moments) < groups/2 {
		t.Errorf("in the end, %d groups skip at only %d different moments", groups, len(moments))
	}
}

func TestBurstIsSkippedInOneFetch(t *testing.T) {
	t.Parallel()
	const bursts = 50
	now := time.Now().Add(time.Hour)
	var notices []time.Time
	for range bursts {
		for range 80 {
			now = now.Add(10 * time.Millisecond)
			notices = append(notices, now)
		}
		now = now.Add(1300 * time.Millisecond)
	}
	skips := listSkips(t, notices)
	if len(skips) != bursts {
		t.Errorf("%d bursts take %d fetches", bursts, len(skips))
	}
}
