package waiting

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is a cache that saves a fetch one read. Each fetch needs the heads of the lanes that are served next. They
// seldom change between two fetches, so a process caches them. The ledger has a stamp that changes whenever a row does.
// So the stamp tells whether the cache is valid. TestWaitingRowsCostOtherEventsNothing in package delivery needs the
// cache.
//
// Whatever you add to Memory must be valid only with that stamp, or be harmless if it is wrong, as the lookahead is.

// spareHeads is how many more heads a read asks for. So the cache has all heads of a few lanes, and a fetch knows without a read that
// other keys have no rows. TestWaitingRowsCostOtherEventsNothing needs it.
const spareHeads = 32

// If one key floods the log, each fetch looks at lookaheadGrowth times as many new events as the last one has parked, to reach the other keys
// soon. maxLookahead bounds the size of the write. TestFewFetchesGetPastAFlood in package delivery needs them.
const (
	lookaheadGrowth = 4
	maxLookahead    = 5000
)

// Memory is a process's cache of one ledger's rows. The zero value is empty. It is safe for concurrent use.
type Memory struct {
	heads atomic.Pointer[heads]
	// lookahead is how many more keys the next fetch should read. It is only a guess, and needs no stamp.
	lookahead atomic.Int64
}

// heads has the heads of the lanes that are served next, sorted by their turn (the time from which a lane may be served). It is valid as long
// as the ledger has the same stamp. Nobody changes it, so fetches can share it.
type heads struct {
	stamp  int64
	asked  int // how many heads the read has asked for
	rows   []Row
	byLane map[int64]Row

	// Positions grow with the clock, but sort before all times (position.go). If those up to positionAt(now) fill rows,
	// later has the first heads beyond it. A fetch merges both lists, so that lanes with a due time do not starve.
	later []Row
}

// areAll reports whether the read has returned fewer heads than it asked for. Then a lane that is not among them has no
// rows.
func (h *heads) areAll() bool { return len(h.rows) < h.asked }

// noteFlood tells the next fetch how many events this one has parked because they wait behind their key. With 0, the flood is over.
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
	cached := m.heads.Load() // it may be stale, which is harmless: the fetch checks the stamp, and reads the keys first if it must
	return cached != nil && cached.areAll()
}

// readHeads returns at least the wanted number of next heads, or all if there are fewer. It reads only if the cached ones will not do.
// Summary is what the ledger knows of its rows, and summary.Set is their ID in the store.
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
