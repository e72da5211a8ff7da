package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file caches ledgers. The process that last changed a ledger is usually also the next to change it, and with a
// cached copy it needs only one round trip, a compare-and-swap: "write this if the row still has version 4711". If
// another process got there first, the write is refused and the call reads the ledger. A call uses the cache as
// follows:
//
//  1. Lock each swapLock, so that this process's calls don't make each other's swaps fail.
//  2. Call takeCached or mergeCached, which remove the ledger from the cache because the call modifies it in place.
//  3. Call cacheLedgers once the store has replied. After an error, leave the ledger out of the cache.
//  4. Unlock.
//
// A cached ledger must always be exactly what the store has, or once had, under that version. A stale or lost entry
// then costs only round trips, which TestSimulatedFleet counts. For the same reason, a step that has read its ledgers
// from the store may perform step 3 alone, without the lock.

type ledgerCache struct {
	swapLock storeparts.Mutex
	cached   atomic.Pointer[cachedRow] // the ledger as this process last saw it, or nil
	isQueued atomic.Bool               // the partition is in the evictionQueue
}

// A cachedRow is a Row whose ledger has been decoded.
type cachedRow struct {
	Row
	isLarge bool // the ledger is expensive to transfer
}

// A ledger with at least this many runs counts as large. Polls tell the store which large versions are cached, so that
// it needn't send them again; see TestSimulatedFleet/large_ledgers_are_not_sent_again.
const largeLedgerRuns = 64

func newCachedRow(c *Change) *cachedRow {
	row := Row{
		Partition: c.Partition, Version: c.Version, Cursor: c.Ledger.Cursor(), Ledger: c.Ledger,
		First: c.First, Last: c.Last, Own: c.Own, writtenAt: c.writtenAt,
	}
	return &cachedRow{Row: row, isLarge: c.Ledger.Len() >= largeLedgerRuns}
}

func (r *cachedRow) newChange() *Change {
	return &Change{Row: r.Row, NewVersion: storeparts.RandomVersion()}
}

// takeCached removes the partition's ledger from the cache and returns it, or nil if nothing is cached.
func (c *ledgerCache) takeCached() *cachedRow { return c.cached.Swap(nil) }

// mergeCached combines the rows of a read with the cache, preferring the cached ledger if it is the same or newer. If
// neither has a partition's ledger, that partition is returned in omitted.
func (m *memory) mergeCached(rows []Row, readBegan tick) (merged []Row, omitted []int) {
	merged = make([]Row, 0, len(rows))
	for _, r := range rows {
		cached := m.partitions[r.Partition].takeCached()
		switch {
		case cached != nil && cached.Version == r.Version: // the same ledger, already decoded
			r.Ledger = cached.Ledger
			r.writtenAt = cached.writtenAt
			if r.Own == nil { // a storage may derive Own from the ledger, which it may have omitted
				r.Own = cached.Own
			}
		case cached != nil && cached.writtenAt > readBegan: // this process wrote it after the read started
			r.Ledger = cached.Ledger
			r.Version = cached.Version
			r.Own = cached.Own
			r.writtenAt = cached.writtenAt
		case r.IsOmitted:
			omitted = append(omitted, r.Partition)
			continue
		}
		merged = append(merged, r)
	}
	return merged, omitted
}

// cacheLedgers caches each ledger that is known to match what the store has.
func (g *Group) cacheLedgers(ledgers []*Change) {
	if g.swapper == nil { // only a compare-and-swap can validate a cached ledger
		return
	}
	for _, c := range ledgers {
		p := &g.partitions[c.Partition]
		// If Passed is set, c.Last may be a guess about the end of the log, which only a successful write confirms.
		mayHaveGuessedEnd := c.Passed > 0
		switch {
		case c.Written:
			cached := newCachedRow(c)
			cached.Version = c.NewVersion
			cached.writtenAt = g.nextTick()
			p.cached.Store(cached)
			p.versions.noteWritten(c.NewVersion)
		case c.isChanged || mayHaveGuessedEnd: // not written, so it may differ from the store
			continue
		default: // unchanged since it was read
			p.cached.CompareAndSwap(nil, newCachedRow(c)) // don't overwrite a newer version from another call
		}
		g.eviction.add(p)
	}
}

// largeVersions returns the versions of the cached ledgers that are expensive to transfer.
func (m *memory) largeVersions() (versions []int64) {
	for i := range m.partitions {
		if cached := m.partitions[i].cached.Load(); cached != nil && cached.isLarge {
			versions = append(versions, cached.Version)
		}
	}
	return versions
}

// lockPartitions locks the partitions against swaps by this process's other calls. The partitions must be ascending to
// avoid deadlock.
func (m *memory) lockPartitions(ctx context.Context, partitions []int) error {
	for i, p := range partitions {
		if err := m.partitions[p].swapLock.Lock(ctx); err != nil {
			m.unlockPartitions(partitions[:i])
			return err
		}
	}
	return nil
}

func (m *memory) unlockPartitions(partitions []int) {
	for _, p := range partitions {
		m.partitions[p].swapLock.Unlock()
	}
}

// An evictionQueue limits how many ledgers a store caches, evicting them in FIFO order.
type evictionQueue struct {
	mu         sync.Mutex
	partitions []weak.Pointer[partition] // weak, so that deleted groups can be garbage collected
}

// maxCached limits the memory of a process that uses a very large number of groups.
const maxCached = 4096

func (q *evictionQueue) add(p *partition) {
	wasQueued := p.isQueued.Swap(true)
	if wasQueued {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.partitions = append(q.partitions, weak.Make(p))
	if len(q.partitions) <= maxCached {
		return
	}
	oldest := q.partitions[0].Value()
	q.partitions = q.partitions[1:]
	if oldest != nil {
		oldest.isQueued.Store(false)
		oldest.cached.Store(nil)
	}
}
