package delivery

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file handles a rare case: a fetch has leased events, and its read has not returned all of them (batch.go). The
// fetch reads the missing events a second time:
//
//	the event                        because                                becomes
//	is returned now                  a replica lagged, or a reply was cut   a delivery
//	lies before the log's beginning  retention has trimmed it               finished; missed, if the group has never had it
//	lies within the log              somebody has deleted it                finished, missed and deleted
//	lies beyond the log's end        the database has lost commits          new again: the cursor goes back
//
// A finished event is acknowledged without a delivery. "Missed" (the group has lost it) and "deleted" are counters in
// the fetch's report.
//
// Only the second read is a proof. It cannot lag, because it is part of a step that first reads the ledger with the new
// leases, and then writes that ledger. A change must finish no event without that proof. The group "missing" of package
// storetest checks it on each store.
// Twins: pgstore's read_page.sql and lease_open.sql, and redisstore's fetch_new.lua.

// loss says what has become of the leased events of a partition that the log does not have.
type loss struct {
	ended                     []store.Range // the events whose leases were ended
	finished, missed, deleted int64         // for Skipped, Missed and Deleted of the fetch's report
	isShorter                 bool          // some lie beyond the end of the log
	last                      int64         // the end of the log
}

// resolveUnread reads each unread event of the batch again, or removes it from the batch. It ignores events beyond the fetch's MaxBytes.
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

// findUnread returns the events that were not read, although the fetch's MaxBytes has room for them.
func (b *batch) findUnread() (unread []Range) {
	bytes := 0
	for _, c := range b.claims {
		for _, d := range b.deliveriesOf(c) {
			if b.isFull(bytes) {
				return unread
			}
			bytes += storekit.EventBytes(&d.Event)
			if !isRead(d) {
				unread = extendRanges(unread, Range{c.Partition, d.Lease.Sequence, d.Lease.Sequence})
			}
		}
	}
	return unread
}

// readAgain is the second read. It ends the leases of the events that it does not find, and sets the loss of each partition of the step.
func (b *batch) readAgain(ctx context.Context, s *step, unread []Range, losses map[int]loss) error {
	stoppedEarly, err := b.readRanges(ctx, s.reader, unread)
	if err != nil {
		return err
	}
	for _, c := range s.ledgers {
		if stoppedEarly { // so it proves nothing
			losses[c.Partition] = loss{}
			continue
		}
		c.Ledger = c.Ledger.Clone() // rewindLedger can fail, and a failed step must leave the ledgers unchanged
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

// endLeases finishes those of the asked events in a ledger that are still unread, unless they lie beyond the end of the log.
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
		acks = append(acks, ledger.Settlement{Ref: ledger.Ref{Sequence: sequence, Claim: b.plan.Claim()}, Outcome: ledger.Ack}) // Claim: the fencing token
	}
	for i, wasStillLeased := range current.Ledger.Settle(acks, 0).Held {
		if !wasStillLeased {
			continue
		}
		isDeleted := acks[i].Sequence >= current.First // no trim has removed it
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

// rewindLedger forgets the events beyond the end of the log, because later events will get their sequences. That includes the events that
// wait for a retry or their key in rows outside the ledger (package waiting).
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
		f.noteEnd(partition, lost.last, f.nextTick()) // so that the next fetch does not report the shorter log again
		f.report.Shortened = append(f.report.Shortened, partition)
	}
}
