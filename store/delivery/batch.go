package delivery

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the second half of a fetch. The first half (claim.go) leased ranges of sequence numbers in each
// partition's ledger. This half reads the events themselves, and decides what to do with each:
//
//	the event                               is
//	was read successfully                   delivered
//	was erased                              acknowledged without a handler
//	exceeds the fetch's byte limit          released, along with its partition's later events
//	has a different key than was assumed    released, along with all of its partition's events
//	turns out to have a busy key            released
//	is missing from the reply               resolved in missing.go
//
// Only events that have been read and checked may be delivered, and no event may overtake an earlier event that it has
// to follow. TestFaultAtEachCall checks both rules. pgstore's fetched.sql and redisstore's fetch scripts duplicate the
// byte limit.

// A batch holds the events that a fetch has leased in one write.
type batch struct {
	plan     *storeparts.Fetch
	claims   []*claim
	reader   Reader
	maxBytes int // 0 means no limit
	// ignoresKeys is true if the events were leased on the guess that they have no keys (keyless.go).
	ignoresKeys bool

	received  readSize // the size of the most recent read
	lastClaim *claim   // the claim for the last event received, and probably for the next
}

// claimDeliveries is the part of a batch that belongs to one partition.
type claimDeliveries struct {
	deliveries []*rheo.Delivery // created lazily by deliveriesOf
	nextToRead int              // the index at which we expect the next event
}

type readSize struct{ events, bytes int }

// isRead reports whether receiveEvent has filled in the delivery's event.
func isRead(d *rheo.Delivery) bool { return d.Sequence != 0 }

func isErased(d *rheo.Delivery) bool { return isRead(d) && d.Payload == nil }

func (b *batch) isFull(bytes int) bool { return b.maxBytes > 0 && bytes >= b.maxBytes }

// endStep drops the claims whose ledgers weren't written, and takes the reader to use from now on.
func (b *batch) endStep(s *step) {
	b.claims = slices.DeleteFunc(b.claims, func(c *claim) bool { return !c.Written })
	b.reader = s.reader
}

// readBatch reads the leased events, and validates any reused keys.
func (f *fetch) readBatch(ctx context.Context, b *batch) error {
	slices.SortFunc(b.claims, func(x, y *claim) int { return x.Partition - y.Partition })
	cameWithWrite := b.received.events > 0 // the store may have returned the events while writing the leases
	if !cameWithWrite {
		if err := b.reader.Read(ctx, b.newRequest()); err != nil {
			return err
		}
	}
	f.sizes.Note(b.received.events, b.received.bytes) // helps later fetches to stay within MaxBytes
	if err := f.resolveUnread(ctx, b); err != nil {
		return err
	}
	for _, c := range b.claims {
		if err := c.checkKeys(ctx, b.reader); err != nil { // usually done already by the read above
			return err
		}
	}
	return nil
}

// finishBatch returns the events that can be delivered, and settles the rest.
func (f *fetch) finishBatch(ctx context.Context, b *batch) ([]*rheo.Delivery, error) {
	deliveries, others := f.chooseDeliveries(b)
	if len(others) == 0 {
		return deliveries, nil
	}
	f.withWork = nil // settling may make events due, so the fetch can't report LeavesNothing
	_, err := f.settleUnreturned(ctx, others)
	if err != nil && len(deliveries) == 0 {
		return nil, err
	}
	if err != nil {
		f.unreturned.AddUnsettled(others)
	}
	return deliveries, nil
}

// chooseDeliveries splits the batch into deliveries for the handlers and settlements for the other events. It counts
// skipped events in the report.
func (f *fetch) chooseDeliveries(b *batch) (deliveries []*rheo.Delivery, others []store.Settlement) {
	bytes := 0
	deliveries = b.deliveriesOf(b.claims[0])[:0] // filter in place; writes never overtake reads
	for _, c := range b.claims {
		releasesRemaining := !f.confirmKeys(c) // a failover may have invalidated the cached keys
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
				bytes += storequery.EventBytes(&d.Event)
			}
		}
	}
	return deliveries, others
}

// admitKey reports whether an event's key is free. It can be false only with LateKeys, which saves a round trip by
// leasing events before their keys are known. Each call counts the event against its key, so call it exactly once per
// event, in order.
func (c *claim) admitKey(d *rheo.Delivery) bool {
	late := c.claimed.LateKeys
	return late == nil || late.MayKeep(d.Sequence, storeparts.HashKey(d.Key))
}

// newRequest builds a read for the leased events, plus any events needed to verify reused keys (lookahead.go).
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

// receiveEvent stores an event in its delivery, and reports whether the batch has room for more. It ignores events that
// the batch didn't lease.
func (b *batch) receiveEvent(e *rheo.Event) bool {
	d := b.findDelivery(e.Partition, e.Sequence)
	if b.lastClaim != nil { // findDelivery has set lastClaim for e's partition
		b.lastClaim.checkKeysWith(e)
	}
	if d == nil {
		return true
	}
	d.Event = *e
	b.received.events++
	b.received.bytes += storequery.EventBytes(e)
	return !b.isFull(b.received.bytes)
}

// findDelivery returns the delivery for an event, or nil. It avoids searching as long as events arrive in order.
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

// dropDeliveries removes a claim's deliveries in the given ranges, whose leases have been ended.
func (b *batch) dropDeliveries(c *claim, ended []store.Range) {
	c.deliveries = slices.DeleteFunc(b.deliveriesOf(c), func(d *rheo.Delivery) bool { return storeparts.InRanges(ended, d.Lease.Sequence) })
}

// readRanges rereads events that an earlier read didn't return, stopping early at the byte limit.
func (b *batch) readRanges(ctx context.Context, reader Reader, unread []Range) (stoppedEarly bool, err error) {
	b.received = readSize{bytes: b.countLeadingBytes()}
	request := ReadRequest{Ranges: unread, MaxBytes: max(b.maxBytes-b.received.bytes, 0), Receive: b.receiveEvent}
	if err := readAll(ctx, reader, request); err != nil {
		return false, err
	}
	return b.isFull(b.received.bytes), nil
}

// countLeadingBytes returns the total size of the events before the first unread event.
func (b *batch) countLeadingBytes() (bytes int) {
	for _, c := range b.claims {
		for _, d := range b.deliveriesOf(c) {
			if !isRead(d) {
				return bytes
			}
			bytes += storequery.EventBytes(&d.Event)
		}
	}
	return bytes
}

func (b *batch) findClaim(partition int) *claim {
	for _, c := range b.claims {
		if c.Partition == partition {
			return c
		}
	}
	return nil
}

// deliveriesOf returns one delivery per event that the claim leased. The first call creates them, with empty events.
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
