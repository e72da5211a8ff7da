package delivery

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file finds the new events (those after a group's cursor) that match the group's filter. A fetch moves the cursor past the others without reading them.
//
// A fetch first polls: it reads a Row with the cursor and the bounds of each partition. Matching is slow, so it calls matchFilter next, before it locks
// anything. When it leases events, the cursor, the filter or the log may have changed. So it asks filterMatches.find whether the matches
// still apply, and polls again if they do not.
//
// A match that is used wrongly skips events for good, so find must keep all its checks. TestMatchesAreRenewedIfTheCursorGoesBack and
// TestFaultAtEachCall try them.
// Twins: pgstore's read_page.sql and lease_live.sql, and redisstore's fetch_selected.lua.

// filterMatches has the matches that one fetch has found.
type filterMatches struct {
	config      string // the encoded configuration whose filter they match
	byPartition map[int]*ledger.Selection
	ends        map[int]int64 // the last sequence of each partition, as the poll has found it
}

func (f *fetch) hasFilter(c *config) bool { return len(storekit.FilterOf(f.request, c.where)) > 0 }

// matchFilter compares the new events of the polled partitions with the filter, if the group has one, and adds the result to f.matches. If the cursor
// is 40 and the partition has 61 to 90, it compares 61 to 90. That selection has After 60, and Through at most 90.
func (f *fetch) matchFilter(ctx context.Context, config *config, rows []Row) error {
	if !f.hasFilter(config) || f.wantsSuspect() { // a fetch for a suspect leases no new events
		return nil
	}
	var ranges []Range
	for i := range rows {
		r := &rows[i]
		newAfter := max(r.Cursor, r.First-1)
		if newAfter < r.Last {
			ranges = append(ranges, Range{r.Partition, newAfter + 1, min(r.Last, newAfter+storekit.MaxSelected)})
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	sortRanges(ranges)
	selections, err := f.storage.Select(ctx, storekit.FilterOf(f.request, config.where), ranges, f.request.CountWantedNew()+f.countAhead())
	if err != nil {
		return err
	}
	if f.matches.byPartition == nil || f.matches.config != config.encoded {
		f.matches = filterMatches{config: config.encoded, byPartition: make(map[int]*ledger.Selection), ends: make(map[int]int64)}
	}
	for i, r := range ranges {
		f.matches.byPartition[r.Partition] = selections[i]
	}
	for i := range rows {
		f.matches.ends[rows[i].Partition] = rows[i].Last
	}
	return nil
}

// find returns the matches for the new events of a partition, with newAfter < sequence <= last. It returns nil if it has none that apply.
func (m *filterMatches) find(config *config, partition int, newAfter, last int64) *ledger.Selection {
	s := m.byPartition[partition]
	if s == nil || m.config != config.encoded {
		return nil
	}
	coversFirst := s.After <= newAfter && newAfter < s.Through
	isWithinLog := s.Through <= last // otherwise the database has lost events since
	if !coversFirst || !isWithinLog {
		return nil
	}
	return s
}

// findEnd returns the last sequence that the fetch must reach in a partition. Events that have arrived since the poll have their own
// notification. If the fetch polled again for them, processes that skip the same events would chase each other along a live stream.
func (m *filterMatches) findEnd(r *Row) int64 {
	polled, ok := m.ends[r.Partition]
	if !ok {
		return r.Last
	}
	return min(polled, r.Last)
}
