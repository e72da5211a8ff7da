package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/rheo-go/rheo/store/storekit"
)

// This file caches ledgers. Most of the time, the same process changes a ledger twice in a row. So it keeps the ledger,
// and its next call needs only one round trip, a swap: "write this, if the row still has version 4711". If another
// process was faster, the write is refused, and the call reads the ledger. A call uses the cache in this order:
//
//  1. Lock each swapLock, so that the calls of this process do not fail each other's swaps.
//  2. takeCached or mergeCached. They remove the ledger from the cache, because the call changes it in place.
//  3. cacheLedgers, after the store has answered. After an error, the ledger stays out.
//  4. Unlock them.
//
// A change must keep this: a cached ledger is exactly what the store has or had under its version. Then a stale or lost entry only costs
// round trips, which TestSimulatedFleet counts. A step that has read its ledgers may take only step 3: skipping the
// lock also costs only round trips.

// ledgerCache is the cache of one partition.
type ledgerCache struct {
	swapLock storekit.Mutex
	cached   atomic.Pointer[cachedRow] // the ledger as this process last saw it, or nil
	isQueued atomic.Bool               // the partition is in the evictionQueue
}

// cachedRow is a row with a decoded ledger.
type cachedRow struct {
	Row
	isLarge bool // it costs much to send the ledger
}

// A ledger is large from this many runs (ranges of unfinished events) on. A poll then names the cached version, so that the store need not send
// the ledger. TestSimulatedFleet/large_ledgers_are_not_sent_again needs it.
const largeLedgerRuns = 64

func newCachedRow(c *Change) *cachedRow {
	row := Row{
		Partition: c.Partition, Version: c.Version, Cursor: c.Ledger.Cursor(), Ledger: c.Ledger,
		First: c.First, Last: c.Last, Own: c.Own, writtenAt: c.writtenAt,
	}
	return &cachedRow{Row: row, isLarge: c.Ledger.Len() >= largeLedgerRuns}
}

func (r *cachedRow) newChange() *Change {
	return &Change{Row: r.Row, NewVersion: storekit.RandomVersion()}
}

// takeCached removes the partition's ledger from the cache, and returns it, or nil.
func (c *ledgerCache) takeCached() *cachedRow { return c.cached.Swap(nil) }

// mergeCached returns the rows of a read, with the cached ledger where that is the same or newer. It leaves out the rows for which neither
// has a ledger, and returns their partitions.
func (m *memory) mergeCached(rows []Row, readBegan tick) (merged []Row, omitted []int) {
	merged = make([]Row, 0, len(rows))
	for _, r := range rows {
		cached := m.partitions[r.Partition].takeCached()
		switch {
		case cached != nil && cached.Version == r.Version: // the same, and decoded already
			r.Ledger = cached.Ledger
			r.writtenAt = cached.writtenAt
			if r.Own == nil { // the storage may derive it from a ledger that it has omitted
				r.Own = cached.Own
			}
		case cached != nil && cached.writtenAt > readBegan: // another call of this process has overtaken the read
			r.Ledger = cached.Ledger
			r.Version = cached.Version
			r.Own = cached.Own
			r.writtenAt = cached.writtenAt
		case r.IsOmitted: // the store has not sent the ledger
			omitted = append(omitted, r.Partition)
			continue
		}
		merged = append(merged, r)
	}
	return merged, omitted
}

// cacheLedgers keeps those ledgers of a call that are as the store has them.
func (g *Group) cacheLedgers(ledgers []*Change) {
	if g.swapper == nil { // only a swap can tell whether a cached ledger is still current
		return
	}
	for _, c := range ledgers {
		p := &g.partitions[c.Partition]
		// Passed is a sequence that the call has assumed the log to reach. So Last, the end of the log, may be a guess that only a write confirms.
		mayHaveGuessedEnd := c.Passed > 0
		switch {
		case c.Written:
			cached := newCachedRow(c)
			cached.Version = c.NewVersion
			cached.writtenAt = g.nextTick()
			p.cached.Store(cached)
			p.versions.noteWritten(c.NewVersion)
		case c.isChanged || mayHaveGuessedEnd: // not written, so it may differ from what the store has
			continue
		default: // only read
			p.cached.CompareAndSwap(nil, newCachedRow(c)) // another call may have written a later version
		}
		g.eviction.add(p)
	}
}

// largeVersions returns the versions of the cached ledgers that cost much to send.
func (m *memory) largeVersions() (versions []int64) {
	for i := range m.partitions {
		if cached := m.partitions[i].cached.Load(); cached != nil && cached.isLarge {
			versions = append(versions, cached.Version)
		}
	}
	return versions
}

// lockPartitions waits until no other call of this process swaps the ledgers of the partitions. They must be ascending, or two calls can deadlock.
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

// evictionQueue limits how many ledgers a store caches. If there are too many, it drops the ledger that was cached first.
type evictionQueue struct {
	mu         sync.Mutex
	partitions []weak.Pointer[partition] // weak, so that it does not keep the groups that were deleted
}

// maxCached bounds the memory of a process that has used very many groups.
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
