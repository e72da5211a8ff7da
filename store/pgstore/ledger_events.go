package pgstore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file reads the log for package delivery, which runs the fetches of groups in ledgers (ledger_storage.go). It
// reads the leased events, the keys of events that may be leased, and the events that meet a filter.
// It changes no progress, but Select may move staged events.
//
// That package may finish an event which a read does not return, as gone. So a read must not miss an event that exists, until Receive asks for no more.
// Trim moves unfinished events from the log to the table kept, so each statement looks in both.

// eventReader is a [delivery.Reader]. Its sender decides whether it reads in the transaction of a lock, or on any connection.
type eventReader struct {
	storage *groupStorage
	send    sender
}

// Read implements [delivery.Reader].
func (g *groupStorage) Read(ctx context.Context, r delivery.ReadRequest) error {
	return eventReader{g, g.sendRead}.Read(ctx, r)
}

// Read implements [delivery.Reader].
func (e eventReader) Read(ctx context.Context, r delivery.ReadRequest) error {
	g := e.storage
	s := g.group.stream
	partitions, first, last := flattenRanges(r.Ranges)
	return e.send(ctx, func(batch *pgx.Batch) {
		g.queueSettings(batch, txSettings{}) // turns off sequential scans and JIT compilation
		if r.KeysOnly {
			batch.Queue(g.sql("ledger/keys"), s.id, partitions, first, last).Query(scanEvents(s.name, r.Receive))
			return
		}
		g.queueEvents(batch, r, func(int) bool { return true })
	})
}

// queueEvents queues a statement that reads events. When its rows arrive, it ignores the partitions that are not wanted.
func (g *groupStorage) queueEvents(batch *pgx.Batch, r delivery.ReadRequest, isWanted func(partition int) bool) {
	if len(r.Ranges) == 0 {
		return
	}
	s := g.group.stream
	partitions, first, last := flattenRanges(r.Ranges)
	batch.Queue(g.sql("ledger/read_events"), s.id, partitions, first, last, storeparts.ChooseReplyLimit(r.MaxBytes)).
		Query(scanEvents(s.name, func(e *rheo.Event) bool { return !isWanted(e.Partition) || r.Receive(e) }))
}

// Select implements [delivery.Storage], in one round trip. For each range it returns which events meet the filter. The server
// narrows them down and returns up to limit, but Go has the last word, because SQL cannot express each condition exactly.
//
// A condition on large payloads can outlast the server's statement_timeout. Then it tries a sixteenth of each range.
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	selections, err := g.selectRanges(ctx, where, ranges, limit)
	if !hasCode(err, codeCanceled) || ctx.Err() != nil {
		return selections, err
	}
	shorter := slices.Clone(ranges)
	for i, r := range ranges {
		shorter[i].To = r.From + (r.To-r.From)/16
	}
	if slices.Equal(shorter, ranges) {
		return nil, err
	}
	return g.Select(ctx, where, shorter, limit)
}

func (g *groupStorage) selectRanges(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	s := g.group.stream
	plan := storekit.PlanQuery(store.QueryRequest{Stream: s.name, Where: where, Limit: limit}, s.partitions)
	q := query{QueryPlan: plan, db: g.pgStore, stream: s, where: translateQuery(&plan), omitsPayloads: !storeparts.NeedsPayload(where)}
	spans := make([]span, len(ranges))
	for i, r := range ranges {
		first, last := q.Bounds(r.Partition, r.To)
		spans[i] = span{r.Partition, max(first, r.From), last}
	}
	found, err := q.readSpans(store.AllowPending(ctx), spans, limit) // need not wait for appended events that have no sequence yet
	if err != nil {
		return nil, err
	}
	selections := make([]*ledger.Selection, len(ranges))
	for i, events := range found {
		through := ranges[i].To
		if len(events) == limit {
			through = events[limit-1].Sequence // there may be more, so the selection says nothing about later events
		}
		var selected []int64
		for j := range events {
			if q.Match(&events[j]) {
				selected = append(selected, events[j].Sequence)
			}
		}
		selections[i] = storekit.NewSelection(ranges[i].From-1, through, selected)
	}
	return selections, nil
}
