package mongostore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
)

// This file answers the poll of a fetch: which of a group's ledgers have something to fetch? A ledger has work if a
// retry is due, or if the partition ends beyond its cursor.
//
// The ledger does not say where the partition ends. The process remembers that (stream.first and stream.last), and to ask again costs a command.
// So chooseDue asks only if what it remembers is not enough, and has a case for each reason.
//
// A change must keep this: a poll reports nothing only after it has asked for new events. TestCommands counts the commands.

// loadDue reads the ledgers of some partitions at a time, until one has something to fetch.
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
	if hasSeenWholeGroup { // if the sum rises without this process, others fetch, and it need not answer each notification
		g.hubs.NoteCursors(g.group.stream.name, g.group.name, sumOfCursors)
	}
	return s, nil
}

// chooseDue returns a copy of an empty snapshot, with the ledgers that have something to fetch.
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
	case isBehindTrim: // the fetch will count events as missed, so it needs the true beginning
		err = g.readBounds(ctx)
	case g.findFetchState(ctx).isShared: // it knows the ends, and counts the backlog of all partitions
		empty.Rows = slices.DeleteFunc(rows, func(r delivery.Row) bool { return !q.Wants(r.Ledger, r.Last, empty.Now) })
		return empty, nil
	case q.Due.HasFilter: // the fetch will pass events without reading them, so it needs the true end
		err = g.updateLasts(ctx, g.group.stream)
	case remembered.More: // that is enough for the fetch
		return remembered, nil
	default: // one command finds the end and reads the events
		empty.Reader, err = g.readAhead(ctx, rows, q.Due.Max, empty.Now)
	}
	return g.addDueRows(empty, q, rows), err
}

// addDueRows adds the rows that have something to fetch, by what the process now knows of the partitions' bounds.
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
