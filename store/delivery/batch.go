package delivery

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file is the second half of a fetch. The first half (claim.go) has made a claim in each partition: it has leased
// spans of sequences in the ledger, without the events themselves. This half reads the leased events, and decides what
// becomes of each.
//
//	the event                               becomes
//	is there                                a delivery
//	was erased                              acknowledged, without a handler
//	exceeds the fetch's limit in bytes      released, with the later ones of its partition
//	has another key than the claim assumed  released, with all others of its partition
//	turns out to wait behind its key        released
//	is not returned by the read             see missing.go
//
// A change must keep two rules. Only an event that was read and checked becomes a delivery. And no event overtakes an earlier one that it
// must follow. TestFaultAtEachCall checks both.
// The limit in bytes has twins in pgstore's fetched.sql and in redisstore's fetch scripts.

// batch has the events that one step of a fetch leases.
type batch struct {
	plan     *storekit.Fetch
	claims   []*claim
	reader   Reader
	maxBytes int // 0 means any number

	received  readSize // by the last read
	lastClaim *claim   // of the event that was received last; the next one is probably there, too
}

// claimDeliveries is the part of a batch in one claim.
type claimDeliveries struct {
	deliveries []*rheo.Delivery // nil until deliveriesOf makes them
	nextToRead int              // the index of the delivery whose event probably comes next
}

type readSize struct{ events, bytes int }

// isRead reports whether receiveEvent has put the event into its delivery.
func isRead(d *rheo.Delivery) bool { return d.Sequence != 0 }

func isErased(d *rheo.Delivery) bool { return isRead(d) && d.Payload == nil }

func (b *batch) isFull(bytes int) bool { return b.maxBytes > 0 && bytes >= b.maxBytes }

// endStep drops the claims that the step has not written, and takes over its reader.
func (b *batch) endStep(s *step) {
	b.claims = slices.DeleteFunc(b.claims, func(c *claim) bool { return !c.Written })
	b.reader = s.reader
}

// finishBatch reads and checks the leased events. It returns those that handlers may have, and ends the leases of the others.
func (f *fetch) finishBatch(ctx context.Context, b *batch) ([]*rheo.Delivery, error) {
	slices.SortFunc(b.claims, func(x, y *claim) int { return x.Partition - y.Partition }) // the order in which their events are read
	cameWithWrite := b.received.events > 0                                                // the store may return them with the write of the leases
	if !cameWithWrite {
		if err := b.reader.Read(ctx, b.newRequest()); err != nil {
			return nil, err
		}
	}
	f.sizes.Note(b.received.events, b.received.bytes) // later fetches lease only as many events of this size as fit into MaxBytes
	if err := f.resolveUnread(ctx, b); err != nil {
		return nil, err
	}
	for _, c := range b.claims {
		if err := c.checkKeys(ctx, b.reader); err != nil { // the read has usually done that
			return nil, err
		}
	}
	deliveries, others := f.chooseDeliveries(b)
	if len(others) == 0 {
		return deliveries, nil
	}
	f.withWork = nil // these events, or the next ones of their keys, become due
	_, err := f.settleUnreturned(ctx, others)
	if err != nil && len(deliveries) == 0 {
		return nil, err
	}
	if err != nil {
		f.unreturned.AddUnsettled(others)
	}
	return deliveries, nil
}

// chooseDeliveries returns the deliveries that handlers may have now, and how to settle the others. It counts skipped events in the report.
func (f *fetch) chooseDeliveries(b *batch) (deliveries []*rheo.Delivery, others []store.Settlement) {
	bytes := 0
	deliveries = b.deliveriesOf(b.claims[0])[:0] // reuses the array: the loop overwrites only elements that it has passed
	for _, c := range b.claims {
		releasesRemaining := !f.confirmKeys(c) // the claim may have used cached keys, and a failover can replace events
		for _, d := range b.deliveriesOf(c) {
			releasesRemaining = releasesRemaining || !isRead(d) || b.isFull(bytes)
			switch {
			case releasesRemaining:
				others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Release})
			case isErased(d):
				others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
				f.report.Skipped++
			case !c.admitKey(d):
				others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Release})
				f.report.KeyWaits = true
				f.report.Skipped++
			default:
				deliveries = append(deliveries, d)
				bytes += storekit.EventBytes(&d.Event)
			}
		}
	}
	return deliveries, others
}

// admitKey returns false if the event must wait for others of its key (order per key, or MaxPerKey). That happens only with LateKeys, which saves a
// round trip by leasing events before their keys are known. It counts the event for its key, so call it once for each, in order.
func (c *claim) admitKey(d *rheo.Delivery) bool {
	late := c.claimed.LateKeys
	return late == nil || late.MayKeep(d.Sequence, storekit.HashKey(d.Key))
}

// newRequest returns a request for the leased events, and for those that check reused keys (lookahead.go).
func (b *batch) newRequest() ReadRequest {
	var ranges []Range
	for _, c := range b.claims {
		for _, span := range c.claimed.Spans {
			ranges = extendRanges(ranges, Range{c.Partition, span.From, span.To})
		}
		isLeased := slices.ContainsFunc(c.claimed.Spans, func(s ledger.Span) bool {
			return s.From <= c.unchecked.sequence && c.unchecked.sequence <= s.To
		})
		if c.hasUncheckedKeys() && !isLeased {
			ranges = append(ranges, c.rangeToCheck())
		}
	}
	sortRanges(ranges)
	return ReadRequest{Ranges: ranges, MaxBytes: b.maxBytes, Receive: b.receiveEvent}
}

// receiveEvent puts an event into its delivery, and reports whether there is room for more. It ignores an event that the batch has not leased.
func (b *batch) receiveEvent(e *rheo.Event) bool {
	d := b.findDelivery(e.Partition, e.Sequence)
	if b.lastClaim != nil { // findDelivery has set it to the claim of the event's partition
		b.lastClaim.checkKeysWith(e)
	}
	if d == nil {
		return true
	}
	d.Event = *e
	b.received.events++
	b.received.bytes += storekit.EventBytes(e)
	return !b.isFull(b.received.bytes)
}

// findDelivery returns the delivery for an event, or nil. It needs no search while the events come in order.
func (b *batch) findDelivery(partition int, sequence int64) *rheo.Delivery {
	if b.lastClaim == nil || b.lastClaim.Partition != partition {
		b.lastClaim = b.findClaim(partition)
	}
	c := b.lastClaim
	if c == nil {
		return nil
	}
	deliveries := b.deliveriesOf(c)
	i := c.nextToRead
	isLeased := i < len(deliveries) && deliveries[i].Lease.Sequence == sequence
	if !isLeased {
		i, isLeased = slices.BinarySearchFunc(deliveries, sequence, func(d *rheo.Delivery, sequence int64) int {
			return cmp.Compare(d.Lease.Sequence, sequence)
		})
	}
	if !isLeased {
		return nil
	}
	c.nextToRead = i + 1
	return deliveries[i]
}

// dropDeliveries removes the deliveries of a claim whose leases were ended.
func (b *batch) dropDeliveries(c *claim, ended []store.Range) {
	c.deliveries = slices.DeleteFunc(b.deliveriesOf(c), func(d *rheo.Delivery) bool { return storekit.InRanges(ended, d.Lease.Sequence) })
}

// readRanges reads events that an earlier read has not returned. It stops early at the limit in bytes.
func (b *batch) readRanges(ctx context.Context, reader Reader, unread []Range) (stoppedEarly bool, err error) {
	b.received = readSize{bytes: b.countLeadingBytes()}
	request := ReadRequest{Ranges: unread, MaxBytes: max(b.maxBytes-b.received.bytes, 0), Receive: b.receiveEvent}
	if err := readAll(ctx, reader, request); err != nil {
		return false, err
	}
	return b.isFull(b.received.bytes), nil
}

// countLeadingBytes returns the size of the events before the first unread one.
func (b *batch) countLeadingBytes() (bytes int) {
	for _, c := range b.claims {
		for _, d := range b.deliveriesOf(c) {
			if !isRead(d) {
				return bytes
			}
			bytes += storekit.EventBytes(&d.Event)
		}
	}
	return bytes
}

// findClaim returns the claim in a partition, or nil.
func (b *batch) findClaim(partition int) *claim {
	for _, c := range b.claims {
		if c.Partition == partition {
			return c
		}
	}
	return nil
}

// deliveriesOf returns a delivery for each event that the claim has leased. The first call makes them, with empty events.
func (b *batch) deliveriesOf(c *claim) []*rheo.Delivery {
	if c.deliveries != nil {
		return c.deliveries
	}
	leased := 0
	for _, span := range c.claimed.Spans {
		leased += span.Len()
	}
	leaveEmpty := func(int64, *rheo.Event) {}
	c.deliveries = b.plan.Deliveries(make([]*rheo.Delivery, 0, leased), c.Partition, c.claimed.Spans, leaveEmpty)
	return c.deliveries
}
