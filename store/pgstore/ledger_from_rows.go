package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file converts a group's progress from [Rows] back to [Ledgers], inside the transaction of ledger_convert.go.
// Each open (unfinished) event becomes available in its partition's ledger, and keeps its attempts and due time. A
// large ledger overflows into rows of the waiting table. (A delivery.Row is a stored ledger, unrelated to the row
// layout.)
//
// Operators do this before rolling back to a release that knows only ledgers, so the result must be what package
// delivery would have written. The old rows are deleted last, once the ledgers have all their events.
// TestSwitchKeepsWaitingEvents checks that no event is lost.

// copyToLedgers builds the ledgers and inserts their overflow rows. The statements that write the ledgers and delete
// the old layout are queued in last.
func (c *conversion) copyToLedgers(ctx context.Context, last *pgx.Batch) error {
	write := &delivery.Write{Ordered: c.config.Ordering == rheo.OrderingPartition}
	for _, row := range c.ledgers.Rows {
		var cursor, missed int64 // missed counts events that were trimmed before the group reached them
		err := c.send(ctx, func(batch *pgx.Batch) {
			batch.Queue(c.sql("ledger/convert_begin"), c.group.id, row.Partition).QueryRow(scanRow(new(bool), &cursor, &missed))
		})
		if err != nil {
			return err
		}
		row.Ledger = ledger.New(cursor)
		row.Ledger.AddMissed(missed)
		if err := c.fillLedger(ctx, row); err != nil {
			return err
		}
		write.Changes = append(write.Changes, &delivery.Change{Row: row, NewVersion: storekit.RandomVersion()})
	}
	c.queueWrite(last, write, updatePlain)
	last.Queue(c.sql("ledger/convert_to_ledgers"), c.group.id)
	return nil
}

func (c *conversion) fillLedger(ctx context.Context, row delivery.Row) error {
	storage := waiting.Storage{
		Source: waitingRows{c.pgStore, c.send}, Memory: new(waiting.Memory),
		ReadKeys: func(ctx context.Context, ranges []ledger.Range, receive func(int64, uint64)) error {
			return c.readKeys(ctx, row.Partition, ranges, receive)
		},
	}
	after := position{partition: row.Partition}
	for {
		var page []openEvent
		err := c.send(ctx, func(batch *pgx.Batch) { c.queueOpenEvents(batch, c.group.id, after, row.Partition, convertPage, &page) })
		if err != nil {
			return err
		}
		err = c.addToLedger(ctx, row, page, storage)
		if err != nil || len(page) < convertPage {
			return err
		}
		after.sequence = page[len(page)-1].Sequence
	}
}

// addToLedger adds events to row.Ledger. If the ledger becomes too large, some move to the waiting table.
func (c *conversion) addToLedger(ctx context.Context, row delivery.Row, events []openEvent, storage waiting.Storage) (err error) {
	runs := make([]ledger.Run, len(events))
	for i := range events {
		if events[i].Claim != nil {
			return errProgressChanged
		}
		runs[i] = describeOpen(&events[i])
	}
	row.Ledger.Load(runs)
	change := &delivery.Change{Row: row, NewVersion: row.Version} // the stored ledger isn't replaced yet
	change.Waiting, err = waiting.MakeRoom(ctx, row.Ledger, storage, c.config.Ordering == rheo.OrderingKey, c.now)
	if err != nil || change.Waiting == nil {
		return err
	}
	return c.send(ctx, func(batch *pgx.Batch) { c.queueWaiting(batch, c.group.id, change) })
}

// describeOpen converts an open event to a run, which is a ledger's entry for a range of events.
func describeOpen(e *openEvent) ledger.Run {
	// A ledger marks an event that an operator wants dead-lettered with this value; see [ledger.Run.IsGivenUp].
	const givenUpStrikes = 15
	run := ledger.Run{From: e.Sequence, To: e.Sequence, State: ledger.Available, Attempt: e.Attempts, Strikes: e.Strikes, Reason: e.Reason}
	if e.Until > 0 { // both layouts use 0 for "due now"
		// The due time also encodes whether a circuit breaker deferred the event.
		run.At = ledger.DueAt(e.Until, e.IsHeld)
	}
	if e.IsGivenUp {
		run.Strikes = givenUpStrikes
	}
	return run
}

func (c *conversion) readKeys(ctx context.Context, partition int, ranges []ledger.Range, receive func(int64, uint64)) error {
	request := delivery.ReadRequest{KeysOnly: true, Receive: func(e *rheo.Event) bool {
		receive(e.Sequence, storekit.HashKey(e.Key))
		return true
	}}
	for _, r := range ranges {
		request.Ranges = append(request.Ranges, delivery.Range{Partition: partition, From: r.From, To: r.To})
	}
	return eventReader{c.groupStorage, c.send}.Read(ctx, request)
}
