package delivery

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file handles the rare case in which a fetch has leased events, but reading them (batch.go) didn't return them
// all. The fetch reads the missing events a second time:
//
//	the event                        because                                 the result
//	is returned this time            a replica lagged, or a reply was cut    it is delivered
//	lies before the log's start      retention has trimmed it                finished; missed if it was new
//	lies within the log              someone has deleted it                  finished, missed and deleted
//	lies beyond the log's end        the database has lost commits           the cursor moves back
//
// "Finished" means acknowledged without a delivery. "Missed" and "deleted" are counters in the fetch's report.
//
// Only the second read proves that an event is gone. It can't come from a lagging replica, because it is part of a step
// that first reads the ledger with the new leases and then writes that ledger. Never finish an event without this
// proof; storetest's "missing" tests check that on every store. pgstore's read_page.sql and lease_open.sql and
// redisstore's fetch_new.lua duplicate this logic.

// A loss describes the events in one partition that were leased but turned out to be missing from the log.
type loss struct {
	ended                     []store.Range // the events whose leases were ended
	finished, missed, deleted int64         // added to the report's Skipped, Missed and Deleted
	isShorter                 bool          // some events lie beyond the end of the log
	last                      int64
}

// resolveUnread rereads the batch's unread events, and removes those that are really gone. It ignores events that don't
// fit in MaxBytes.
func (f *fetch) resolveUnread(ctx context.Context, b *batch) error {
	for {
		unread := b.findUnread()
		if len(unread) == 0 {
			return nil
		}
		losses := make(map[int]loss) // by partition
		q := Query{Partitions: partitionsOfRanges(unread), WithConfig: true, WithBounds: true}
		err := f.updateLedgers(ctx, q, func(ctx context.Context, s *step) error { return b.readAgain(ctx, s, unread, losses) })
		if err != nil {
			return err
		}
		for _, c := range b.claims {
			lost := losses[c.Partition]
			b.dropDeliveries(c, lost.ended)
			f.reportLoss(c.Partition, lost)
		}
	}
}

// findUnread returns the events that are still unread even though they would fit in MaxBytes.
func (b *batch) findUnread() (unread []Range) {
	bytes := 0
	for _, c := range b.claims {
		for _, d := range b.deliveriesOf(c) {
			if b.isFull(bytes) {
				return unread
			}
			bytes += storequery.EventBytes(&d.Event)
			if !isRead(d) {
				unread = extendRanges(unread, Range{c.Partition, d.Lease.Sequence, d.Lease.Sequence})
			}
		}
	}
	return unread
}

// readAgain performs the second read. It ends the leases on events that are still missing, and records each partition's
// loss.
func (b *batch) readAgain(ctx context.Context, s *step, unread []Range, losses map[int]loss) error {
	stoppedEarly, err := b.readRanges(ctx, s.reader, unread)
	if err != nil {
		return err
	}
	for _, c := range s.ledgers {
		if stoppedEarly { // an incomplete read proves nothing
			losses[c.Partition] = loss{}
			continue
		}
		c.Ledger = c.Ledger.Clone() // rewindLedger can fail, and a failed step must not change the ledgers
		lost := b.endLeases(c, unread)
		losses[c.Partition] = lost
		if lost.isShorter {
			if err := s.rewindLedger(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// endLeases finishes the requested events that are still unread, except for those beyond the end of the log, which it
// only reports.
func (b *batch) endLeases(current *Change, asked []Range) loss {
	c := b.findClaim(current.Partition)
	lost := loss{last: current.Last}
	var acks []ledger.Settlement
	for _, d := range b.deliveriesOf(c) {
		sequence := d.Lease.Sequence
		_, wasAsked := findRange(asked, c.Partition, sequence)
		if isRead(d) || !wasAsked {
			continue
		}
		lost.ended = store.ExtendRanges(lost.ended, sequence)
		if sequence > current.Last {
			lost.isShorter = true
			continue
		}
		acks = append(acks, ledger.Settlement{Ref: ledger.Ref{Sequence: sequence, Claim: b.plan.Claim()}, Outcome: ledger.Ack})
	}
	for i, wasStillLeased := range current.Ledger.Settle(acks).Held {
		if !wasStillLeased {
			continue
		}
		isDeleted := acks[i].Sequence >= current.First // not trimmed, so it must have been deleted
		wasNew := acks[i].Sequence > c.cursorBefore
		lost.finished++
		if isDeleted || wasNew {
			lost.missed++
		}
		if isDeleted {
			lost.deleted++
		}
	}
	current.Ledger.AddMissed(lost.missed)
	current.isChanged = current.isChanged || lost.finished > 0 || lost.isShorter
	return lost
}

// rewindLedger forgets the events beyond the end of the log, including those in waiting rows, because new events will
// reuse their sequence numbers.
func (s *step) rewindLedger(ctx context.Context, c *Change) error {
	rows, err := s.rowsOf(c)
	if err != nil {
		return err
	}
	c.Waiting, _, err = waiting.Finish(ctx, c.Ledger, rows, []ledger.Range{{From: c.Last + 1, To: math.MaxInt64}})
	if err != nil {
		return err
	}
	c.Ledger.Rewind(c.Last)
	return nil
}

func (f *fetch) reportLoss(partition int, lost loss) {
	f.report.Skipped += lost.finished
	f.report.Missed += lost.missed
	f.report.Deleted += lost.deleted
	if lost.isShorter {
		f.noteEnd(partition, lost.last, f.nextTick()) // keeps the next fetch from reporting it again
		f.report.Shortened = append(f.report.Shortened, partition)
	}
}
