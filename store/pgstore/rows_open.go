package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file lists and counts a group's open events, which it has reached but not finished. Its types must match the
// results of list_open.sql and count_open.sql in sql/functions/rows.

// openEvent is a row from the SQL function list_open.
type openEvent struct {
	Partition        int
	Sequence         int64
	Attempts         int
	Reason, Consumer string
	Until            int64 // the lease's expiry or the event's due time; 0 means due now
	IsGivenUp        bool  // an operator has asked to dead-letter the event once its lease ends
	Now              int64 // the database's time; like Until, in microseconds since 1970
}

func (g *group) listPending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	var open []openEvent
	var isGone bool
	err := g.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(g.sql("rows/list_open"), g.id, r.AfterPartition, r.AfterSequence, g.stream.partitions-1, r.Limit, g.clock.NowParameter()).
			Query(func(rows pgx.Rows) (err error) {
				open, err = pgx.CollectRows(rows, pgx.RowToStructByPos[openEvent])
				return err
			})
		g.queueCheck(batch, &isGone) // after the read, because a deletion in between would make the page look empty
	})
	if err != nil {
		return nil, err
	}
	if isGone {
		return nil, storeparts.ErrNoGroup
	}
	var page []store.PendingEvent
	for i := range open {
		e := &open[i]
		pending := store.PendingEvent{Partition: e.Partition, Sequence: e.Sequence, Attempts: e.Attempts, LastError: e.Reason, GivenUp: e.IsGivenUp}
		if e.Until > e.Now { // otherwise the event is available to any consumer
			pending.Consumer = e.Consumer
			pending.Until = time.UnixMicro(e.Until).UTC()
		}
		pending.HasExpiredLease = e.Consumer != "" && e.Until <= e.Now
		page = append(page, pending)
	}
	return page, nil
}

// openCounts holds the result of the SQL function count_open, whose header explains the columns.
type openCounts struct {
	Cursor         int64  `json:"cursor"`
	Missed         int64  `json:"missed"`
	Lowest         *int64 `json:"lowest"`
	InFlight       int64  `json:"in_flight"`
	Retrying       int64  `json:"retrying"`
	Behind         int64  `json:"behind"`
	PutOff         int64  `json:"put_off"`
	Ready          int64  `json:"ready"`
	WaitingForTime int64  `json:"waiting_for_time"`
	WaitingForKey  int64  `json:"waiting_for_key"`
	Estimated      bool   `json:"estimated"`
}

// describePartition returns the group's progress in a partition whose log runs from first to last. Keep it consistent
// with the lag view, which computes the same counts, and with sql/groups.sql, which finds the oldest unfinished event.
func (c *openCounts) describePartition(partition int, first, last int64) rheo.PartitionInfo {
	reached := max(c.Cursor, first-1) // the next fetch will skip any events that were trimmed
	frontier := reached               // every event up to the frontier is finished
	if c.Lowest != nil {
		frontier = *c.Lowest - 1
	}
	notReached := max(0, last-reached) // a group can start after the last event
	return rheo.PartitionInfo{
		Partition: partition, Frontier: frontier, Last: last, Lag: max(0, last-frontier), Missed: c.Missed + reached - c.Cursor,
		Unfinished: notReached + c.InFlight + c.Retrying, Retrying: c.Retrying, Behind: c.Behind, PutOff: c.PutOff,
		NotReached: notReached, Ready: c.Ready, InFlight: c.InFlight, WaitingForTime: c.WaitingForTime, WaitingForKey: c.WaitingForKey,
		Estimated: c.Estimated, EstimatedByKey: c.Estimated,
	}
}
