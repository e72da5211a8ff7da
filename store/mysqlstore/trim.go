package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Trim deletes events from the beginning of each partition, and records its new first sequence. If one of these events
// is open or a dead letter in a group, that group still needs the content. So Trim first copies it to the table of kept
// events, and removes that copy in a later call, when no group needs it any more.

// Trim implements [rheo.Store].
func (m *mysqlStore) Trim(ctx context.Context, r store.TrimRequest) (removed int64, err error) {
	s, err := m.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return 0, err
	}
	old, _, err := s.findOld(ctx, m.pool, r) // usually there are none, and then nothing needs a lock
	if len(old) > 0 {
		err = m.changeStream(ctx, s, func(q *session) (err error) {
			removed, err = s.trimEvents(ctx, q, r)
			return err
		})
	}
	if err != nil {
		return 0, err
	}
	if removed < r.Limit && m.removeKept(ctx, s) == nil { // once at the end is enough; after an error, the next Trim continues
		_ = m.removeDeleted(ctx, stepsForOthers)
		_ = m.orphans.RemoveSome(ctx, waitingRows{m.pool})
	}
	return removed, nil
}

// findOld returns the events that a trim removes, with one range for each partition that has any, and their number.
func (s *stream) findOld(ctx context.Context, q *session, r store.TrimRequest) (old map[int][]store.Range, count int64, err error) {
	first, last, err := s.readPartitions(ctx, q)
	if err != nil {
		return nil, 0, err
	}
	through, count := storekit.PlanTrim(r, first, last)
	old = make(map[int][]store.Range)
	for partition := range first {
		if first[partition] <= through[partition] {
			old[partition] = []store.Range{{From: first[partition], To: through[partition]}}
		}
	}
	return old, count, nil
}

// trimEvents locks the partitions last, so that appends wait only for its commit.
func (s *stream) trimEvents(ctx context.Context, q *session, r store.TrimRequest) (int64, error) {
	old, count, err := s.findOld(ctx, q, r)
	if err != nil || count == 0 {
		return 0, err
	}
	needed, err := s.findNeeded(ctx, q, old)
	if err != nil {
		return 0, err
	}
	if _, err := q.execInRanges(ctx, "keep-events", s.id, needed); err != nil {
		return 0, err
	}
	if _, err := q.execInRanges(ctx, "remove-events", s.id, old); err != nil {
		return 0, err
	}
	if _, err := q.execInRanges(ctx, "remove-keys", s.id, old); err != nil {
		return 0, err
	}
	partitions := slices.Sorted(maps.Keys(old))
	_, err = q.exec(ctx, "set-first", s.id, commaList(partitions), byPartition(partitions, func(i int) any { return old[partitions[i]][0].To + 1 }))
	return count, err
}

// findNeeded returns the events of the ranges that are open in a group, or dead letters.
func (s *stream) findNeeded(ctx context.Context, q *session, among map[int][]store.Range) (map[int][]store.Range, error) {
	needed := make(map[int][]store.Range)
	for partition, ranges := range among {
		isNeeded, err := s.readNeeded(ctx, q, partition, ranges[0].From, ranges[len(ranges)-1].To, nil)
		if err != nil {
			return nil, err
		}
		for sequence := range storekit.EachIn(ranges) {
			if isNeeded[sequence] {
				needed[partition] = store.ExtendRanges(needed[partition], sequence)
			}
		}
	}
	return needed, nil
}

// readNeeded reads dead letters, ledgers and the waiting rows of the sets with one statement, so that it cannot miss an event that moves
// between them. If a ledger names another set that matters, it begins again.
func (s *stream) readNeeded(ctx context.Context, q *session, partition int, first, last int64, sets []int64) (map[int64]bool, error) {
	type row struct {
		store.Range // 0 if the row has a ledger
		ledger      []byte
	}
	inSets := make([]clause, len(sets))
	for i, set := range sets {
		inSets[i] = q.store.newStatement("and-waiting-events", set, first, last-first+1)
	}
	rows, err := queryRows(ctx, q, func(rows *sql.Rows, r *row) error {
		return rows.Scan(&r.From, &r.To, &r.ledger)
	}, "needed-events", s.id, partition, first, last, joinList(" ", inSets))
	if err != nil {
		return nil, err
	}
	needed := make(map[int64]bool)
	for _, r := range rows {
		for sequence := max(r.From, first); sequence <= min(r.To, last); sequence++ {
			needed[sequence] = true
		}
		l, err := storekit.DecodeLedger(r.ledger, 0, partition)
		if err != nil {
			return nil, err
		}
		for sequence := range l.OpenIn(first, last) {
			needed[sequence] = true
		}
		if w := l.Rows(); w.Count > 0 && w.Floor <= last && !slices.Contains(sets, w.Set) {
			sets = append(sets, w.Set)
		}
	}
	if len(sets) > len(inSets) {
		return s.readNeeded(ctx, q, partition, first, last, sets)
	}
	return needed, nil
}

// removeKept removes copies of events that no group needs any more. It looks at a part of the copies, and the next call at the next part.
func (m *mysqlStore) removeKept(ctx context.Context, s *stream) error {
	const limit = 1000
	after := cmp.Or(s.lastKept.Swap(nil), &place{})
	kept, err := queryRows(ctx, m.pool, scanPlace, "kept-events", s.id, after.partition, after.sequence, limit)
	if err != nil {
		return err
	}
	if len(kept) == limit {
		s.lastKept.Store(&kept[limit-1])
	}
	findUnneeded := func(q *session) ([]place, error) {
		needed, err := s.findNeeded(ctx, q, rangesOf(kept))
		return slices.DeleteFunc(slices.Clone(kept), func(p place) bool { return storekit.InRanges(needed[p.partition], p.sequence) }), err
	}
	kept, err = findUnneeded(m.pool)
	if err != nil || len(kept) == 0 {
		return err
	}
	return m.changeStream(ctx, s, func(q *session) error {
		unneeded, err := findUnneeded(q) // somebody may have replayed them before the stream was locked
		if err != nil {
			return err
		}
		_, err = q.execInRanges(ctx, "remove-kept", s.id, rangesOf(unneeded))
		return err
	})
}
