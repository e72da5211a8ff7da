package waiting

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/store/ledger"
)

// Every fetch needs the heads (first rows) of the lanes (per-key queues) that it will serve next. They rarely change
// between fetches, so each process caches them to save a read; see TestWaitingRowsCostOtherEventsNothing in package
// delivery. The cache is valid until the ledger's Stamp changes, which it does with every write to the rows.
//
// Anything that you add to Memory must either be checked against the Stamp or be harmless when it is wrong, like the
// lookahead.

// spareHeads is how many extra heads each read requests. When there are only a few lanes, the cache then covers them
// all, so a fetch knows without reading that other keys have no rows; see TestWaitingRowsCostOtherEventsNothing.
const spareHeads = 32

// While one key is flooding the log, each fetch examines lookaheadGrowth times as many new events as the previous fetch
// parked, so that it soon reaches other keys. maxLookahead limits the size of the resulting write. See
// TestFewFetchesGetPastAFlood in package delivery.
const (
	lookaheadGrowth = 4
	maxLookahead    = 5000
)

// Memory is a process's cache of one ledger's rows. The zero value is empty. It is safe for concurrent use.
type Memory struct {
	heads atomic.Pointer[heads]
	// lookahead is how many extra keys the next fetch should read. It is only an estimate, so it may be stale.
	lookahead atomic.Int64
}

// heads holds the first rows of the lanes that are next in line, sorted by turn. It is valid while the ledger has the
// same stamp, and is immutable so that fetches can share it.
type heads struct {
	stamp  int64
	asked  int // how many heads the read requested
	rows   []Row
	byLane map[int64]Row

	// Lanes without a due time sort before lanes with one (position.go). If they fill all of rows, later holds the next
	// heads after positionAt(now), so that due retries don't starve.
	later []Row
}

// areAll reports whether the read returned fewer heads than requested, in which case no other lane has rows.
func (h *heads) areAll() bool { return len(h.rows) < h.asked }

// noteFlood sizes the next fetch's lookahead from the number of blocked events that this fetch parked. Passing 0 means
// that the flood is over.
func (m *Memory) noteFlood(parked int64) {
	m.lookahead.Store(min(lookaheadGrowth*parked, maxLookahead))
}

// Skim returns the lookahead: how many keys of new events a fetch should read beyond those that it wants. It is 0
// unless the last fetch parked events behind their key, which suggests that one key is flooding the log and the
// fetch must look further ahead to find others.
func (m *Memory) Skim(l *ledger.Ledger) int64 {
	if l.Rows().Count == 0 {
		return 0
	}
	return m.lookahead.Load()
}

// AllowsLateKeys reports whether a fetch may lease new events before it knows their keys, so that it can read keys
// and events together; see [ledger.Keys]. This is not allowed while one key is flooding the log. If keys are
// ordered, the cache must also have all heads, to tell whether an event must wait behind a row.
func (m *Memory) AllowsLateKeys(l *ledger.Ledger) bool {
	if m.Skim(l) > 0 {
		return false
	}
	if !l.Rows().InOrder {
		return true
	}
	cached := m.heads.Load() // may be stale; the fetch checks the stamp, and reads the keys first if necessary
	return cached != nil && cached.areAll()
}

// readHeads returns at least the wanted number of upcoming lane heads, or all of them if there are fewer. It reads from
// the store only if the cache is stale or too short.
func (m *Memory) readHeads(ctx context.Context, source Source, summary ledger.Rows, wanted int, now int64) (*heads, error) {
	cached := m.heads.Load()
	isCurrent := cached != nil && cached.stamp == summary.Stamp
	if isCurrent && (cached.asked >= wanted || cached.areAll()) {
		return cached, nil
	}
	asked := wanted + spareHeads
	from := max(removeMark(summary.Due), earliestTurn) // no head has an earlier turn
	rows, err := source.Heads(ctx, summary.Set, from, asked)
	if err != nil {
		return nil, err
	}
	read := &heads{stamp: summary.Stamp, asked: asked, rows: rows, byLane: make(map[int64]Row, len(rows))}
	if !read.areAll() && rows[asked-1].Turn <= positionAt(now) {
		read.later, err = source.Heads(ctx, summary.Set, positionAt(now)+1, asked)
		if err != nil {
			return nil, err
		}
	}
	for _, r := range slices.Concat(rows, read.later) {
		read.byLane[r.Lane] = r
	}
	m.heads.Store(read)
	return read, nil
}
