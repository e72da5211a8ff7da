package mongostore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file finds which of a group's ledgers have work for a fetch. A ledger has work if a retry is due or if the
// partition extends beyond the ledger's cursor.
//
// Ledgers don't record where their partition ends. The process caches the bounds (stream.first and stream.last), and
// because refreshing them costs a round trip, chooseDue does so only when the cached values are not enough.
//
// A poll must never come back empty without having asked the server for new events. TestCommands counts the round
// trips.

// loadDue reads the ledgers in batches until a batch has something to fetch.
func (g *groupStorage) loadDue(ctx context.Context, q *delivery.Query) (s delivery.Snapshot, err error) {
	const partitionsAtOnce = 128 // bounds the size of a reply
	var sumOfCursors int64
	remaining := slices.Collect(q.InTurn())
	for len(remaining) > 0 && len(s.Rows) == 0 {
		partitions := remaining[:min(len(remaining), partitionsAtOnce)]
		remaining = remaining[len(partitions):]
		empty, documents, err := g.readWithEnds(ctx, q, partitions)
		if err != nil {
			return empty, err
		}
		for _, d := range documents {
			sumOfCursors += d.Cursor
		}
		documents = slices.DeleteFunc(documents, func(d *ledgerDocument) bool { return d.Pause.IsActive(empty.Now) })
		s, err = g.chooseDue(ctx, q, empty, documents)
		if err != nil {
			return s, err
		}
		s.More = s.More || len(remaining) > 0
	}
	hasSeenWholeGroup := len(remaining) == 0 && len(q.Partitions) == g.group.plan.Partitions
	// If the cursors advance although this process fetched nothing, others are consuming the group, and this process
	// need not react to every notification.
	if hasSeenWholeGroup {
		g.hubs.NoteCursors(g.group.stream.name, g.group.name, sumOfCursors)
	}
	return s, nil
}

// chooseDue returns a copy of empty with a row for each ledger that has something to fetch.
func (g *groupStorage) chooseDue(ctx context.Context, q *delivery.Query, empty delivery.Snapshot, documents []*ledgerDocument) (_ delivery.Snapshot, err error) {
	rows := make([]delivery.Row, len(documents))
	for i, d := range documents {
		l, err := d.decodeLedger()
		if err != nil {
			return empty, err
		}
		rows[i] = g.newRow(d)
		rows[i].Ledger = l
	}
	wantsNewEvents := q.Due.Ahead == 0
	isBehindTrim := slices.ContainsFunc(rows, func(r delivery.Row) bool { return r.Cursor < r.First-1 })
	remembered := g.addDueRows(empty, q, rows)
	switch {
	case len(rows) == 0 || !wantsNewEvents:
		return remembered, nil
	case isBehindTrim: // the fetch will count events as missed, so it needs the exact start
		err = g.readBounds(ctx)
	// Other processes share the group, so readWithEnds has already refreshed the ends. Return all due partitions, so
	// that the fetch sees the whole backlog.
	case g.findFetchState(ctx).isShared:
		empty.Rows = slices.DeleteFunc(rows, func(r delivery.Row) bool { return !q.Wants(r.Ledger, r.Last, empty.Now) })
		return empty, nil
	case q.Due.HasFilter: // the fetch will skip events without reading them, so it needs the exact end
		err = g.updateLasts(ctx, g.group.stream)
	case remembered.More: // the cached bounds already show enough work
		return remembered, nil
	default: // find the end and read the events in one round trip
		empty.Reader, err = g.readAhead(ctx, rows, q.Due.Max, empty.Now)
	}
	return g.addDueRows(empty, q, rows), err
}

// addDueRows adds the rows that have something to fetch according to the currently cached bounds.
func (g *groupStorage) addDueRows(s delivery.Snapshot, q *delivery.Query, rows []delivery.Row) delivery.Snapshot {
	for _, r := range rows {
		r.First = g.group.stream.first(r.Partition)
		r.Last = g.group.stream.last(r.Partition)
		if !q.Wants(r.Ledger, r.Last, s.Now) {
			continue
		}
		wantsMore := s.Add(q, r)
		if !wantsMore {
			break
		}
	}
	return s
}
