package writelock

import (
	"math/rand/v2"
	"testing"
	"time"
)

// simulateWriter runs transactions of random lengths for a simulated minute. It returns the share of the time in which
// the writer had to rest.
func simulateWriter(longest, idle time.Duration) float64 {
	random := rand.New(rand.NewPCG(1, uint64(longest)))
	var r Rests
	var rested time.Duration
	start := time.Now()
	now := start
	for now.Sub(start) < time.Minute {
		rest := r.Due(now)
		rested += rest
		lockedAt := now.Add(rest)
		now = lockedAt.Add(time.Duration(random.Int64N(int64(longest))))
		r.AddWork(lockedAt, now, WriterWorkPerRest)
		now = now.Add(idle)
	}
	return rested.Seconds() / now.Sub(start).Seconds()
}

func TestBusyWriterLeavesTheLockFree(t *testing.T) {
	t.Parallel()
	for _, longest := range []time.Duration{time.Millisecond, 30 * time.Millisecond, 400 * time.Millisecond} {
		share := simulateWriter(longest, 0)
		if share < 0.16 || share > 0.17 {
			t.Errorf("with transactions of up to %v, the lock was free for %.3f of the time, want a sixth", longest, share)
		}
	}
}

func TestWriterWithIdleTimeNeverWaits(t *testing.T) {
	t.Parallel()
	for _, longest := range []time.Duration{time.Millisecond, 30 * time.Millisecond, 100 * time.Millisecond} {
		share := simulateWriter(longest, longest/4)
		if share > 0 {
			t.Errorf("with transactions of up to %v, the writer waited for %.3f of the time", longest, share)
		}
	}
}

func TestRestAfterAStallIsShort(t *testing.T) {
	t.Parallel()
	var r Rests
	now := time.Now()
	r.AddWork(now.Add(-time.Minute), now, WriterWorkPerRest)
	rest := r.Due(now)
	if rest != 100*time.Millisecond {
		t.Errorf("the writer rests for %v, want 100ms", rest)
	}
}
