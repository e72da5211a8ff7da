package storetest

import (
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These checks look for results that no ordering of the recorded calls can explain, such as a fetch that returns an
// event while another consumer's lease on it was valid throughout. Where calls overlap, either order is accepted.

// idInLog is valid only after checkHistory has read the log.
func (h *history) idInLog(partition int, sequence int64) string {
	if log := h.logs[partition]; sequence <= int64(len(log)) {
		return log[sequence-1]
	}
	return ""
}

func (h *history) checkHistory() {
	h.Helper()
	h.logs = make([][]string, h.partitions)
	for p := range h.partitions {
		h.logs[p] = idsOf(h.readPartition(p))
	}
	h.checkAppends()
	for _, g := range h.groups {
		c := &historyCheck{history: h, groupHistory: g, byEvent: make(map[place][]*recordedDelivery)}
		for _, d := range g.deliveries {
			at := placeOf(d)
			c.byEvent[at] = append(c.byEvent[at], d)
		}
		c.checkDeliveries()
		c.checkEnd()
		c.checkInfos()
	}
}

// checkAppends compares each append's result with the log, and checks that appends which didn't overlap were stored in
// order.
func (h *history) checkAppends() {
	h.Helper()
	added := 0
	total := 0
	for i, a := range h.appends {
		for _, e := range a.stored {
			equal(h.subject, "event at the sequence that an append has returned", h.idInLog(e.Partition, e.Sequence), e.ID)
			if !a.repeated {
				added++
			}
		}
		for _, b := range h.appends[:i] {
			h.checkAppendOrder(a, b)
			h.checkAppendOrder(b, a)
		}
	}
	for p := range h.partitions {
		total += len(h.logs[p])
	}
	equal(h.subject, "events in the log", total, added)
}

func (h *history) checkAppendOrder(first, second recordedAppend) {
	h.Helper()
	if !first.isBefore(second.span) || second.repeated {
		return
	}
	for _, x := range first.stored {
		for _, y := range second.stored {
			if x.Partition == y.Partition && x.Sequence >= y.Sequence {
				h.Fatalf("%s got sequence %d, and %s, appended later, got %d", x.ID, x.Sequence, y.ID, y.Sequence)
			}
		}
	}
}

type place struct {
	partition int
	sequence  int64
}

func placeOf(d *recordedDelivery) place { return place{d.Partition, d.Sequence} }

type historyCheck struct {
	*history
	*groupHistory
	byEvent map[place][]*recordedDelivery // sorted by compareDeliveries
}

func (c *historyCheck) checkDeliveries() {
	c.Helper()
	for _, list := range c.byEvent {
		slices.SortFunc(list, compareDeliveries)
	}
	for at, list := range c.byEvent {
		for _, d := range list {
			c.checkLeaseUses(d, list)
			c.checkExclusive(d)
			c.checkAttempt(d, list)
		}
		if !c.replayed {
			c.checkAttempts(list)
			c.checkOrder(at, list)
		}
	}
}

// reportDelivery logs the whole history of d's event and fails the test.
func (c *historyCheck) reportDelivery(d *recordedDelivery, problem string) {
	c.Helper()
	for _, x := range c.byEvent[placeOf(d)] {
		c.Logf("attempt %d, lease %s until %s, fetched %v", x.Attempt, x.Lease.ID, x.Lease.ExpiresAt.Format(time.TimeOnly), x.fetch)
		for _, r := range x.renewals {
			c.Logf("    renewed until %v (%v) %v", r.expires.UTC().Format(time.TimeOnly), r.err, r.span)
		}
		for _, s := range x.settles {
			c.Logf("    %v with delay %v (%v) %v", s.Outcome, s.Delay, s.err, s.span)
		}
	}
	for _, r := range c.replays {
		if r.selects(d.Partition, d.Sequence) {
			c.Logf("replayed %v", r.span)
		}
	}
	c.Fatalf("group %s, event %s (%d/%d), attempt %d: %s", c.name, d.ID, d.Partition, d.Sequence, d.Attempt, problem)
}

// mayBeReplayed reports whether d's event may have been replayed between the logical times after and until.
func (c *historyCheck) mayBeReplayed(d *recordedDelivery, after, until int64) bool {
	return slices.ContainsFunc(c.replays, func(r recordedReplay) bool {
		return r.to > after && r.from < until && r.selects(d.Partition, d.Sequence)
	})
}

// checkLeaseUses checks the result of each settlement and renewal. Once a settlement has succeeded, every later use of
// the lease must be refused.
func (c *historyCheck) checkLeaseUses(d *recordedDelivery, list []*recordedDelivery) {
	c.Helper()
	var settled *recordedSettle
	for i := range d.settles {
		s := &d.settles[i]
		c.checkLeaseUse(d, list, s.span, s.err, settled)
		if s.err == nil {
			settled = s
		}
	}
	for _, r := range d.renewals {
		before := d.successfulSettle()
		if before != nil && !before.isBefore(r.span) {
			before = nil
		}
		c.checkLeaseUse(d, list, r.span, r.err, before)
	}
}

// checkLeaseUse checks the result of one call. If the lease had been settled before the call, settled is that
// settlement.
func (c *historyCheck) checkLeaseUse(d *recordedDelivery, list []*recordedDelivery, call span, err error, settled *recordedSettle) {
	c.Helper()
	if err != nil && !errors.Is(err, rheo.ErrStaleLease) {
		c.reportDelivery(d, "the consumer got the error "+err.Error())
	}
	if err == nil {
		deliveredAgain := slices.ContainsFunc(list, func(x *recordedDelivery) bool { return d.fetch.isBefore(x.fetch) && x.fetch.isBefore(call) })
		replayed := slices.ContainsFunc(c.replays, func(r recordedReplay) bool {
			return r.selects(d.Partition, d.Sequence) && d.fetch.isBefore(r.span) && r.isBefore(call)
		})
		if settled != nil || deliveredAgain || replayed {
			c.reportDelivery(d, "a call succeeded although the lease was lost")
		}
		return
	}
	expired := !call.ended.Before(d.validUntil(call))
	if settled == nil && !(expired && c.mayBeDeliveredAgain(d, list, call)) && !c.mayBeReplayed(d, d.fetch.from, call.to) {
		c.reportDelivery(d, "a call was refused although the lease was valid")
	}
}

// mayBeDeliveredAgain reports whether another fetch may have ended d's lease before the call returned, by redelivering
// the event or by marking it as a suspected poison message (see strikes.go).
func (c *historyCheck) mayBeDeliveredAgain(d *recordedDelivery, list []*recordedDelivery, call span) bool {
	if c.maxStrikes(list, call.to) >= 2 {
		return slices.ContainsFunc(c.fetches, func(f recordedFetch) bool {
			return f.span != d.fetch && f.from < call.to && f.to > d.fetch.from
		})
	}
	return slices.ContainsFunc(list, func(x *recordedDelivery) bool { return x != d && x.fetch.from < call.to })
}

// isSurelyValid reports whether d's lease was certainly valid for the whole span.
func (c *historyCheck) isSurelyValid(d *recordedDelivery, during span) bool {
	s := d.successfulSettle()
	return d.fetch.isBefore(during) && (s == nil || during.isBefore(s.span)) &&
		during.ended.Before(d.validUntil(during)) && !c.mayBeReplayed(d, d.fetch.from, during.to)
}

// checkExclusive checks that no other consumer got the event while d's lease was valid. With OrderingPartition, this
// applies to every event in the partition.
func (c *historyCheck) checkExclusive(d *recordedDelivery) {
	c.Helper()
	ordered := c.groupHistory.config.Ordering == rheo.OrderingPartition
	for _, x := range c.deliveries {
		excluded := x.Partition == d.Partition && (x.Sequence == d.Sequence || ordered)
		if excluded && x != d && c.isSurelyValid(d, x.fetch) {
			c.Logf("event %d was fetched %v, with lease %s", x.Sequence, x.fetch, x.Lease.ID)
			c.reportDelivery(d, "another consumer got a lease while this one was valid")
		}
	}
}

// checkAttempt checks d's attempt number, and that a finished event is redelivered only after a replay.
func (c *historyCheck) checkAttempt(d *recordedDelivery, list []*recordedDelivery) {
	c.Helper()
	maxAttempts := c.groupHistory.config.MaxAttempts
	if d.Attempt < 1 || d.Attempt > maxAttempts {
		c.reportDelivery(d, "the attempt is out of range")
	}
	if d.Attempt > 1 && !slices.ContainsFunc(list, func(x *recordedDelivery) bool {
		return x.Attempt == d.Attempt-1 && x.fetch.from < d.fetch.to
	}) {
		c.reportDelivery(d, "there was no attempt before this one")
	}
	for _, x := range list {
		end := x.finalSettle()
		if x != d && end != nil && end.isBefore(d.fetch) && !c.mayBeReplayed(d, end.from, d.fetch.to) {
			c.reportDelivery(d, "the event came again although it was finished with "+string(end.Outcome))
		}
		if x != d && x.Lease.ID == d.Lease.ID {
			c.reportDelivery(d, "the lease ID was used twice")
		}
	}
}

// checkAttempts checks that each delivery is consistent with the outcome of the previous one. It applies only to events
// that were never replayed.
func (c *historyCheck) checkAttempts(list []*recordedDelivery) {
	c.Helper()
	if list[0].Attempt != 1 {
		c.reportDelivery(list[0], "the first attempt does not have the number 1")
	}
	for i, next := range list[1:] {
		d := list[i]
		attempt := list[i].Attempt
		if s := d.successfulSettle(); s != nil {
			lastError := d.LastError
			notBefore := s.began.Add(s.Delay)
			switch {
			case d.finalSettle() != nil:
				c.reportDelivery(d, "the event came again although it was finished")
			case s.Outcome == store.Retry:
				attempt = d.Attempt + 1
				lastError = s.Reason
			case next.Lease.Alone: // a fetch for suspects may ignore a short delay
				notBefore = s.began
			}
			if next.LastError != lastError {
				c.reportDelivery(next, "the last error is "+next.LastError+", not "+lastError)
			}
			if s.isBefore(next.fetch) && next.fetch.ended.Before(notBefore) {
				c.reportDelivery(next, "the event came too early")
			}
		}
		if next.Attempt != attempt {
			c.reportDelivery(next, "the attempt does not follow from the one before")
		}
	}
}
