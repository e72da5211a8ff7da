package delivery

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file finds the new events that match a group's filter, so that a fetch can skip the others without reading them.
//
// Matching is slow, so the fetch calls matchFilter right after polling, before it locks anything. By the time it leases
// events, the cursor, the filter or the log may have changed. It therefore asks filterMatches.find whether the matches
// still apply, and polls again if they don't.
//
// Using stale matches would skip events permanently, so don't remove any check from find; see
// TestMatchesAreRenewedIfTheCursorGoesBack and TestFaultAtEachCall. pgstore's read_page.sql and lease_live.sql and
// redisstore's fetch_selected.lua duplicate this logic.

type filterMatches struct {
	config      string // the encoded configuration whose filter was used
	byPartition map[int]*ledger.Selection
	ends        map[int]int64 // each partition's last sequence at the time of the poll
}

func (f *fetch) hasFilter(c *config) bool { return len(storekit.FilterOf(f.request, c.where)) > 0 }

// matchFilter checks the polled partitions' new events against the group's filter, if any, and adds the results to
// f.matches. If the cursor is 40 and the partition contains 61 to 90, the resulting selection has After 60 and Through
// at most 90.
func (f *fetch) matchFilter(ctx context.Context, config *config, rows []Row) error {
	if !f.hasFilter(config) || f.wantsSuspect() { // a fetch for a possible poison message takes no new events
		return nil
	}
	var ranges []Range
	for i := range rows {
		r := &rows[i]
		newAfter := max(r.Cursor, r.First-1)
		if newAfter < r.Last {
			ranges = append(ranges, Range{r.Partition, newAfter + 1, min(r.Last, newAfter+storeparts.MaxSelected)})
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

// find returns the matches for a partition's new events (newAfter < sequence <= last), or nil if there are no matches
// that still apply.
func (m *filterMatches) find(config *config, partition int, newAfter, last int64) *ledger.Selection {
	s := m.byPartition[partition]
	if s == nil || m.config != config.encoded {
		return nil
	}
	coversFirst := s.After <= newAfter && newAfter < s.Through
	isWithinLog := s.Through <= last // false if the database has lost events since the poll
	if !coversFirst || !isWithinLog {
		return nil
	}
	return s
}

// findEnd returns the last sequence that the fetch has to reach in a partition. Events that arrived after the poll will
// trigger their own notification. If we polled again for them, processes that skip the same events would chase each
// other along a busy stream.
func (m *filterMatches) findEnd(r *Row) int64 {
	polled, ok := m.ends[r.Partition]
	if !ok {
		return r.Last
	}
	return min(polled, r.Last)
}
