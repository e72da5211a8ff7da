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

// A call can be slow because the store is down, or because other processes keep getting the ledger first. The store is
// merely busy if it shows this process a write of another one during the call. That has two effects:
//
//   - If the call runs out of time, its error has errkind.ErrBusy, so that the consumer reports no outage.
//   - The renewals of other processes are probably just as slow. So fetches leave expired leases a grace period, in
//     which their owners can still renew or settle them.
//
// TestOverloadOnlySlowsDown needs both. TestHangingStoreIsNotBusy and TestGracePeriodEnds check their limits.
const (
	slowCall = time.Second
	// A slow call begins a grace period of graceFactor times its duration, for each process that it has competed with.
	graceFactor     = 2
	gracePartitions = 4
	maxGrace        = 2 * time.Minute
)

// contention tracks the competition of other processes for the ledgers of a group.
type contention struct {
	foreignWrites atomic.Int64 // how often it has noticed a write of another process
	grace         gracePeriod
}

// knownVersions has the versions of a ledger that are no news to this process.
type knownVersions struct {
	seen atomic.Int64
	sent atomic.Int64 // by its last write, which may be stored even after an error
}

// noteSent must precede each write of this process, or the write may count as that of another one.
func (k *knownVersions) noteSent(version int64) { k.sent.Store(version) }

// noteWritten follows a write that the store has accepted.
func (k *knownVersions) noteWritten(version int64) { k.seen.Store(version) }

// noteVersions counts the ledgers that another process has written since this one has last seen them.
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

// watchLedgers reads the ledgers regularly while a call is slow, because a call that waits for a lock sees nothing.
// It reads every partition, since the call's own can stand still while the process that has locked them is queueing for
// another partition.
func (g *Group) watchLedgers(ctx context.Context) (stop func()) {
	if g.swapper == nil || g.locker == nil {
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

// callStart is the state of a group when a call begins.
type callStart struct {
	at            time.Time
	foreignWrites int64
}

func (m *memory) beginCall() callStart { return callStart{time.Now(), m.foreignWrites.Load()} }

// noteWait begins a grace period if the call is slow because the store is busy.
func (m *memory) noteWait(start callStart) (isBusy bool) {
	if m.foreignWrites.Load() == start.foreignWrites {
		return false
	}
	took := time.Since(start.at)
	if took >= slowCall {
		// A fetch counts the processes of only some partitions, but a renewal competes in all that have its leases.
		others := max(m.others.Load(), 1) * int64(min(len(m.partitions), gracePartitions))
		m.grace.extend(m.options.Clock.Now(), min(graceFactor*time.Duration(others)*took, maxGrace))
	}
	return true
}

// endCall returns the error of a call, with errkind.ErrBusy if that applies.
func (m *memory) endCall(ctx context.Context, start callStart, err error) error {
	const early = 300 * time.Millisecond // a driver or server that knows the deadline gives up just before it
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

// gracePeriod says for how long after their expiry leases still count. It shrinks by a second with each second.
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

// chooseClaimTime returns the time by which a step judges what is due. That is the present, or else the last moment at
// which all leases in their grace period were valid. Retries that have become due since then wait, too.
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
