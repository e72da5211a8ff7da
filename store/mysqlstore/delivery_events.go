package mysqlstore

import (
	"context"
	"database/sql"
	"iter"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file reads the events that a fetch has leased, and finds those that match a group's filter.
//
// Trim moves an event from the log to the kept table if a group still needs it. Read must query the two tables in that
// order. Otherwise it could miss an event that moves between the queries, and package delivery would finish the event
// without delivering it.

// Select implements [delivery.Storage].
func (g *groupStorage) Select(ctx context.Context, where []store.Predicate, ranges []delivery.Range, limit int) ([]*ledger.Selection, error) {
	statement := "query-without-payload"
	if storeparts.NeedsPayload(where) {
		statement = "query"
	}
	request := store.QueryRequest{Where: where, Limit: limit}
	// A fetch stops adding partitions once it has enough events, so all ranges but one usually share fewer than limit
	// matches. Twice the limit then covers them in one query.
	if len(ranges) > 1 {
		request.Limit = 2 * limit
	}
	byPartition := make(map[int]store.Range, len(ranges))
	for _, r := range ranges {
		byPartition[r.Partition] = store.Range{From: r.From, To: r.To}
	}
	return storeparts.SelectTogether(where, byPartition, limit, func(within map[int]store.Range) iter.Seq2[*rheo.Event, error] {
		query := storequery.PlanSearch(request, g.stream.partitions, within)
		return g.stream.walkEvents(ctx, g.session, statement, query, g.session.store.throughIndex("PRIMARY"))
	})
}

// eventSource is a [delivery.Reader], on the pool or in a transaction.
type eventSource struct {
	stream  *stream
	session *session
}

// Read implements [delivery.Reader]. MySQL has no cheap running total with which to enforce MaxBytes. Instead, the
// server returns only the size of any event that exceeds an equal share of the limit, and a second read fetches as many
// of those events as fit.
func (s eventSource) Read(ctx context.Context, r delivery.ReadRequest) error {
	statements := []string{"read-small-events", "read-small-kept"}
	if r.KeysOnly {
		statements = []string{"read-keys"}
	}
	missing := int64(0)
	for _, wanted := range r.Ranges {
		missing += wanted.To - wanted.From + 1
	}
	room := storeparts.ChooseReplyLimit(r.MaxBytes)
	share := room / max(missing, 1)
	var large []delivery.Range
	wantsMore := true
	var e rheo.Event // Receive copies it
	var size int64
	receiveRow := func(rows *sql.Rows, _ *struct{}) error {
		if !wantsMore || room <= 0 {
			return nil
		}
		e = rheo.Event{}
		if err := s.stream.scanEventAnd(rows, &e, &size); err != nil {
			return err
		}
		missing--
		room -= size
		if size > share {
			large = append(large, delivery.Range{Partition: e.Partition, From: e.Sequence, To: e.Sequence})
		} else {
			wantsMore = r.Receive(&e)
		}
		return nil
	}
	for _, statement := range statements {
		for _, condition := range matchRanges(groupRanges(r.Ranges)) {
			if missing <= 0 || !wantsMore || room <= 0 {
				break
			}
			if _, err := queryRows(ctx, s.session, receiveRow, statement, s.stream.id, condition, share); err != nil {
				return err
			}
		}
	}
	if len(large) == 0 || !wantsMore {
		return nil
	}
	return s.readLarge(ctx, r, large)
}

// readLarge reads the large events that Read skipped. If they have all been removed in the meantime, it repeats the
// whole request, because the caller would take an empty result to mean that the later events are gone too.
func (s eventSource) readLarge(ctx context.Context, r delivery.ReadRequest, large []delivery.Range) error {
	hasFound := false
	err := s.Read(ctx, delivery.ReadRequest{Ranges: large, Receive: func(e *rheo.Event) bool {
		hasFound = true
		return r.Receive(e)
	}})
	if err != nil || hasFound {
		return err
	}
	return s.Read(ctx, r)
}

func groupRanges(ranges []delivery.Range) map[int][]store.Range {
	all := make(map[int][]store.Range)
	for _, r := range ranges {
		all[r.Partition] = append(all[r.Partition], store.Range{From: r.From, To: r.To})
	}
	return all
}
