package delivery

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store/ledger"
)

// A call can be slow because the store is down, or because other processes keep winning the ledger. If we see another
// process's write during the call, the store is merely busy, which has two consequences:
//
//   - If the call times out, its error wraps errkind.ErrBusy, so that the consumer doesn't report an outage.
//   - Other processes' renewals are probably just as slow, so fetches give expired leases a grace period in which their
//     owners can still renew or settle them.
//
// TestOverloadOnlySlowsDown depends on both. TestHangingStoreIsNotBusy and TestGracePeriodEnds check their limits.
const (
	slowCall = time.Second
	// A slow call starts a grace period of graceFactor times its duration, per competing process and per partition
	// (counting at most gracePartitions).
	graceFactor     = 2
	gracePartitions = 4
	maxGrace        = 2 * time.Minute
)

type contention struct {
	foreignWrites atomic.Int64 // how many writes by other processes we have noticed
	grace         gracePeriod
}

// knownVersions holds the ledger versions that this process has already seen or sent. Any other version comes from
// another process.
type knownVersions struct {
	seen atomic.Int64
	sent atomic.Int64 // the version of our last write, which may have been stored despite an error
}

// noteSent must be called before every write, or we might mistake our own write for another process's.
func (k *knownVersions) noteSent(version int64) { k.sent.Store(version) }

func (k *knownVersions) noteWritten(version int64) { k.seen.Store(version) }

// noteVersions adds to foreignWrites for each ledger that another process has written since we last saw it.
func (g *Group) noteVersions(rows []Row) {
	if g.swapper == nil {
		return
	}
	for i := range rows {
		version := rows[i].Version
		known := &g.partitions[rows[i].Partition].versions
		before := known.seen.Swap(version)
		if before != 0 && version != before && version != known.sent.Load() {
			g.foreignWrites.Add(1)
		}
	}
}

// watchLedgers polls the ledgers during a slow call, because a call that is waiting for a lock, or for its swap's turn,
// can't see other processes' writes. It reads every partition, since the call's own partitions may stay unchanged while
// their lock holder is queueing for a different partition.
func (g *Group) watchLedgers(ctx context.Context) (stop func()) {
	if g.swapper == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(2*slowCall, func() {
		defer close(done)
		partitions := make([]int, len(g.partitions))
		for i := range partitions {
			partitions[i] = i
		}
		for ctx.Err() == nil {
			s, err := g.storage.Load(ctx, &Query{Partitions: partitions, OnlyReads: true})
			if err != nil {
				return
			}
			g.noteVersions(s.Rows)
			select {
			case <-time.After(slowCall):
			case <-ctx.Done():
			}
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}
}

type callStart struct {
	at            time.Time
	foreignWrites int64
}

func (m *memory) beginCall() callStart { return callStart{time.Now(), m.foreignWrites.Load()} }

// noteWait reports whether other processes have written since the call started. If they have and the call is slow, it
// starts a grace period.
func (m *memory) noteWait(start callStart) (isBusy bool) {
	if m.foreignWrites.Load() == start.foreignWrites {
		return false
	}
	took := time.Since(start.at)
	if took >= slowCall {
		// m.others counts the processes in only some partitions, whereas a renewal has to wait in every partition where
		// it has leases, so scale the count up.
		others := max(m.others.Load(), 1) * int64(min(len(m.partitions), gracePartitions))
		m.grace.extend(m.options.Clock.Now(), min(graceFactor*time.Duration(others)*took, maxGrace))
	}
	return true
}

// endCall returns a call's error, wrapped in errkind.ErrBusy if the call timed out while the store was busy.
func (m *memory) endCall(ctx context.Context, start callStart, err error) error {
	const early = 300 * time.Millisecond // drivers and servers give up just before a deadline
	isBusy := m.noteWait(start)
	if !isBusy || !errkind.IsTemporary(err) {
		return err
	}
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline || time.Until(deadline) > early {
		return err
	}
	return fmt.Errorf("%w: %w", errkind.ErrBusy, err)
}

// A gracePeriod is how long after its expiry a lease is still respected. It shrinks as time passes, reaching zero at
// zeroAt.
type gracePeriod struct {
	mu     sync.Mutex
	zeroAt time.Time
}

func (g *gracePeriod) extend(now time.Time, length time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.zeroAt.Sub(now) < length {
		g.zeroAt = now.Add(length)
	}
}

func (g *gracePeriod) lengthAt(now time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.zeroAt.Sub(now), 0)
}

// chooseClaimTime returns the time that a step uses to decide what is due. Normally that is now. If expired leases are
// in their grace period, it is the last moment at which they were all valid, so retries that have become due since then
// have to wait too.
func (f *fetch) chooseClaimTime(s *step) time.Time {
	at := s.now
	for _, c := range s.ledgers {
		if f.swapper == nil || f.wantsSuspect() || !c.Ledger.HasExpired(s.now.UnixMicro()) {
			continue
		}
		f.noteWait(f.began)
		oldest := s.now.Add(-f.grace.lengthAt(f.options.Clock.Now())).UnixMicro()
		for run := range c.Ledger.All() {
			if run.State == ledger.Leased && oldest < run.At && run.At <= at.UnixMicro() {
				at = time.UnixMicro(run.At - 1)
			}
		}
	}
	return at
}
