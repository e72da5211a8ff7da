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

// This file reads the log for package delivery, which runs the fetches of groups in the [Ledgers] layout. Nothing here
// changes a group's progress, although Select may move events from users' transactions into the log.
//
// If a read doesn't return an event, package delivery may treat the event as deleted and finish it. A read must
// therefore never miss an existing event, until Receive asks it to stop. Because Trim moves unfinished events from the
// log to the kept table, each statement looks in both.

// eventReader implements [delivery.Reader]. Depending on send, it reads either inside the transaction that locked the
// ledgers or on any connection.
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
		g.queueSettings(batch, txSettings{})
		if r.KeysOnly {
			batch.Queue(g.sql("ledger/keys"), s.id, partitions, first, last).Query(scanEvents(s.name, r.Receive))
			return
		}
		g.queueEvents(batch, r, func(int) bool { return true })
	})
}

// queueEvents reads the events that r asks for. As the rows arrive, it drops those whose partition fails isWanted.
func (g *groupStorage) queueEvents(batch *pgx.Batch, r delivery.ReadRequest, isWanted func(partition int) bool) {
	if len(r.Ranges) == 0 {
		return
	}
	s := g.group.stream
	partitions, first, last := flattenRanges(r.Ranges)
	batch.Queue(g.sql("ledger/read_events"), s.id, partitions, first, last, storeparts.ChooseReplyLimit(r.MaxBytes)).
		Query(scanEvents(s.name, func(e *rheo.Event) bool { return !isWanted(e.Partition) || r.Receive(e) }))
}

// Select implements [delivery.Storage]. For each range, it returns the events that match the filter. The server returns
// up to limit candidates, which Go checks again because SQL can't express every condition exactly.
//
// A condition on large payloads can exceed the server's statement_timeout, in which case Select retries with a
// sixteenth of each range.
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
	// A filter needn't wait for events that aren't in the log yet.
	found, err := q.readSpans(store.AllowPending(ctx), spans, limit)
	if err != nil {
		return nil, err
	}
	selections := make([]*ledger.Selection, len(ranges))
	for i, events := range found {
		through := ranges[i].To
		if len(events) == limit {
			// The limit was reached, so nothing is known about later events.
			through = events[limit-1].Sequence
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
