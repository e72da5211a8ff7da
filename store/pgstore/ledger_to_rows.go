package pgstore

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file converts a group's progress from [Ledgers] to [Rows], inside the transaction of ledger_convert.go. Each
// unfinished event becomes a row in the queued table, and keeps its attempts and due time.
//
// A ledger stores unfinished events as runs, which are ranges of events in the same state. When there are many, some
// overflow into waiting rows. Both must be copied, or the group would treat their events as finished
// (TestSwitchKeepsWaitingEvents).

// copyToRows inserts the new rows. The statements that replace the ledgers are queued in last.
func (c *conversion) copyToRows(ctx context.Context, last *pgx.Batch) error {
	err := c.send(ctx, func(batch *pgx.Batch) { batch.Queue(c.sql("ledger/convert_cursors"), c.group.id) })
	if err != nil {
		return err
	}
	for _, row := range c.ledgers.Rows {
		l, err := storekit.DecodeLedger(row.Encoded, row.Cursor, row.Partition)
		if err != nil {
			return err
		}
		if err := c.copyLedger(ctx, row.Partition, l); err != nil {
			return err
		}
		if l.Rows().Count > 0 {
			last.Queue(c.sql("ledger/waiting_remove"), l.Rows().Set, l.Rows().Floor, int64(math.MaxInt64))
		}
	}
	// Fence off any transaction whose snapshot still shows a lease.
	c.queueTake(last, c.group.id, c.partitions)
	last.Queue(c.sql("ledger/convert_to_rows"), c.group.id)
	return nil
}

// queuedRun is a run in the form that the SQL function queue_runs takes.
type queuedRun struct {
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
	Due       int64  `json:"due"`
	Attempts  int    `json:"attempts"`
	Strikes   int    `json:"strikes"`     // grows when leases expire, to detect poison messages
	IsHeld    bool   `json:"is_held"`     // deferred by the circuit breaker
	IsGivenUp bool   `json:"is_given_up"` // an operator has asked to dead-letter the events
	Reason    string `json:"reason"`
}

// copyLedger copies a ledger's unfinished events, and its count of events that were trimmed before the group read them.
func (c *conversion) copyLedger(ctx context.Context, partition int, l *ledger.Ledger) error {
	var runs []ledger.Run
	for run := range l.All() {
		if run.State == ledger.Leased {
			return errProgressChanged
		}
		runs = append(runs, run)
	}
	if len(runs) > 0 || l.Missed() > 0 {
		if err := c.copyRuns(ctx, partition, l.Missed(), runs); err != nil {
			return err
		}
	}
	if l.Rows().Count == 0 {
		return nil
	}
	return c.copyWaitingRows(ctx, partition, l)
}

func (c *conversion) copyWaitingRows(ctx context.Context, partition int, l *ledger.Ledger) error {
	set := l.Rows().Set    // the ID that this ledger's waiting rows share
	from := l.Rows().Floor // their lowest sequence
	for {
		rows, err := waitingRows{c.pgStore, c.send}.Rows(ctx, set, from, convertPage)
		if err != nil || len(rows) == 0 {
			return err
		}
		runs := make([]ledger.Run, len(rows))
		for i := range rows {
			runs[i] = rows[i].Run()
		}
		if err := c.copyRuns(ctx, partition, l.Missed(), runs); err != nil {
			return err
		}
		from = rows[len(rows)-1].To + 1
	}
}

// copyRuns sends runs to the SQL function queue_runs, page by page. It always sends at least one statement, to store
// the count of missed events.
func (c *conversion) copyRuns(ctx context.Context, partition int, missed int64, runs []ledger.Run) error {
	for {
		page, remaining := cutPage(runs)
		err := c.send(ctx, func(batch *pgx.Batch) {
			batch.Queue(c.sql("ledger/convert_runs"), c.group.stream.id, c.group.id, partition, c.now, missed, encodeJSON(page))
		})
		if err != nil || len(remaining) == 0 {
			return err
		}
		runs = remaining
	}
}

// cutPage splits runs after the first convertPage events. If the split falls within a run, that run is shortened in
// place.
func cutPage(runs []ledger.Run) (page []queuedRun, remaining []ledger.Run) {
	page = []queuedRun{} // nil would be encoded as null instead of []
	for room := int64(convertPage); room > 0 && len(runs) > 0; {
		part := runs[0]
		part.To = min(part.To, part.From+room-1)
		page = append(page, describeRun(&part))
		room -= part.To - part.From + 1
		if part.To == runs[0].To {
			runs = runs[1:]
		} else {
			runs[0].From = part.To + 1
		}
	}
	return page, runs
}

func describeRun(run *ledger.Run) queuedRun {
	queued := queuedRun{First: run.From, Last: run.To, Strikes: run.Strikes, IsGivenUp: run.IsGivenUp(), Reason: run.Reason}
	queued.Attempts = run.Attempt
	queued.Due = run.At
	// A ledger marks an event that the circuit breaker deferred by giving it a special due time. DueAt(t, false)
	// changes only such times.
	queued.IsHeld = ledger.DueAt(run.At, false) != run.At
	return queued
}
