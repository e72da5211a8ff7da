package storetest

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These checks continue those in history_check.go. They cover the delivery order, each event's final state, and whether
// a group ever reported more progress than it could have made.

// mayBeFinished reports whether the event may have been finished before the logical time until.
func (c *historyCheck) mayBeFinished(at place, until int64) bool {
	return slices.ContainsFunc(c.byEvent[at], func(d *recordedDelivery) bool {
		if s := d.finalSettle(); s != nil {
			return s.from < until
		}
		return d.successfulSettle() == nil && d.fetch.from < until && c.maxStrikes(c.byEvent[at], until) >= 10
	})
}

// maxStrikes returns an upper bound on an event's strikes, the score that expired leases add to (see strikes.go). It
// counts the event's deliveries in list, and the fetches that may have withheld the event before the logical time until.
func (c *historyCheck) maxStrikes(list []*recordedDelivery, until int64) (strikes int) {
	for _, d := range list {
		if d.successfulSettle() == nil {
			strikes += countStrikes(d.Lease.Alone)
		}
	}
	at := placeOf(list[0])
	for _, f := range c.fetches {
		if c.mayHaveWithheld(f, at.partition) && f.from < until && f.to > c.findStrikesStart(at, until) {
			strikes += countStrikes(f.request.Alone)
		}
	}
	return strikes
}

// mayHaveWithheld reports whether f may have leased events in the partition without returning them. PostgreSQL reads a
// fetch's events after it has leased them. If one of the leases ends in between, because it expires or is replayed, the
// fetch leaves events out and reports that it skipped some. No consumer sees their leases, but those can still expire.
func (c *historyCheck) mayHaveWithheld(f recordedFetch, partition int) bool {
	coversPartition := len(f.request.Partitions) == 0 || slices.Contains(f.request.Partitions, partition)
	if !f.hasSkipped || !coversPartition {
		return false
	}
	outlastsLeases := f.ended.Sub(f.began) >= cmp.Or(f.request.LeaseDuration, leaseDuration)
	overlapsReplay := slices.ContainsFunc(c.replays, func(r recordedReplay) bool { return r.to > f.from && r.from < f.to })
	return outlastsLeases || overlapsReplay
}

// findStrikesStart returns the logical time at which an event last had no strikes before until. That is when it was
// appended or last retried, because a retry clears its strikes.
func (c *historyCheck) findStrikesStart(at place, until int64) (start int64) {
	isEvent := func(e rheo.Event) bool { return place{e.Partition, e.Sequence} == at }
	for _, a := range c.appends {
		if !a.repeated && slices.ContainsFunc(a.stored, isEvent) {
			start = a.from
		}
	}
	for _, d := range c.byEvent[at] {
		s := d.successfulSettle()
		if s != nil && s.Outcome == store.Retry && s.to < until {
			start = max(start, s.from)
		}
	}
	return start
}

// countStrikes returns the strikes for one expired lease.
func countStrikes(isAlone bool) int {
	if isAlone {
		return 4
	}
	return 1
}

// checkOrder checks that, with OrderingPartition, every earlier event was finished before this one was delivered, or
// came in the same fetch.
func (c *historyCheck) checkOrder(at place, list []*recordedDelivery) {
	c.Helper()
	if c.groupHistory.config.Ordering != rheo.OrderingPartition {
		return
	}
	for _, d := range list {
		for sequence := int64(1); sequence < at.sequence; sequence++ {
			earlier := place{at.partition, sequence}
			together := slices.ContainsFunc(c.byEvent[earlier], func(x *recordedDelivery) bool { return x.fetch == d.fetch })
			if !together && !c.mayBeFinished(earlier, d.fetch.to) {
				c.reportDelivery(d, "an earlier event was not finished: "+c.idInLog(earlier.partition, earlier.sequence))
			}
		}
	}
}

// checkEnd checks that every event ended up acknowledged or dead-lettered, in line with its last delivery.
func (c *historyCheck) checkEnd() {
	c.Helper()
	letters := make(map[place]rheo.DeadLetter)
	for _, letter := range c.deadLetters(c.name) {
		letters[place{letter.Partition, letter.Sequence}] = letter
	}
	for p := range c.partitions {
		for sequence := int64(1); sequence <= int64(len(c.logs[p])); sequence++ {
			at := place{p, sequence}
			list := c.byEvent[at]
			if len(list) == 0 {
				c.Fatalf("group %s: event %s was never delivered", c.name, c.idInLog(p, sequence))
			}
			letter, isDead := letters[at]
			last := list[len(list)-1]
			if !c.replayed {
				c.checkLastAttempt(list, letter, isDead)
				continue
			}
			acknowledged := slices.ContainsFunc(list, func(d *recordedDelivery) bool {
				s := d.successfulSettle()
				return s != nil && s.Outcome == store.Acknowledge
			})
			if !acknowledged && !isDead {
				c.reportDelivery(last, "the event was never acknowledged and is not a dead letter")
			}
		}
	}
}

// checkLastAttempt checks an event's final state against its deliveries. It applies only to events that were never
// replayed.
func (c *historyCheck) checkLastAttempt(list []*recordedDelivery, letter rheo.DeadLetter, isDead bool) {
	c.Helper()
	last := list[len(list)-1]
	first := slices.IndexFunc(list, func(d *recordedDelivery) bool { return d.Attempt == last.Attempt })
	var end *recordedSettle
	for _, d := range list[first:] {
		end = cmp.Or(end, d.finalSettle())
	}
	attempts := last.Attempt
	if end == nil {
		attempts--
	}
	strikes := c.maxStrikes(list[first:], math.MaxInt64)
	switch {
	case end == nil && !isDead:
		c.reportDelivery(last, "the event was not finished and never came again")
	case end == nil && strikes < 10:
		c.reportDelivery(last, fmt.Sprintf("the event is a dead letter with %d strikes", strikes))
	case end != nil && end.Outcome == store.Acknowledge && isDead:
		c.reportDelivery(last, "the event was acknowledged but is a dead letter")
	case end != nil && end.Outcome != store.Acknowledge && !isDead:
		c.reportDelivery(last, "the event was rejected but is not a dead letter")
	case isDead && letter.Attempts != attempts:
		c.reportDelivery(last, "the dead letter has another number of attempts")
	case isDead && end != nil && letter.Reason != end.Reason:
		c.reportDelivery(last, "the dead letter has another reason: "+letter.Reason)
	}
	reports := 0
	for _, r := range c.dead {
		if r.Partition == last.Partition && r.From <= last.Sequence && last.Sequence <= r.To {
			reports++
		}
	}
	if end == nil && reports != 1 || end != nil && reports > 0 {
		c.reportDelivery(last, fmt.Sprintf("%d fetches have reported that they made a dead letter of the event", reports))
	}
}

// checkInfos checks the recorded results of Group.Info. Positions must never move backwards, except for the frontier
// after a replay.
func (c *historyCheck) checkInfos() {
	c.Helper()
	for i, a := range c.infos {
		for partition, p := range a.partitions {
			if p.Lag != p.Last-p.Frontier || p.Frontier > highestDelivered(p) || highestDelivered(p) > p.Last || p.Unfinished > p.Lag {
				c.Fatalf("group %s: the description contradicts itself: %+v", c.name, p)
			}
			for _, b := range c.infos[:i] {
				c.checkProgress(a, b, partition)
				c.checkProgress(b, a, partition)
			}
			if !c.replayed {
				c.checkFrontier(a, p)
			}
		}
	}
}

// highestDelivered derives the highest delivered sequence from the counts. The events after it are the unfinished ones
// that are neither in flight nor retrying.
func highestDelivered(p rheo.PartitionInfo) int64 {
	return p.Last - (p.Unfinished - p.InFlight - p.Retrying)
}

func (c *historyCheck) checkProgress(first, second recordedInfo, partition int) {
	c.Helper()
	if !first.isBefore(second.span) {
		return
	}
	p := first.partitions[partition]
	q := second.partitions[partition]
	replayed := slices.ContainsFunc(c.replays, func(r recordedReplay) bool { return r.to > first.from && r.from < second.to })
	if q.Last < p.Last || highestDelivered(q) < highestDelivered(p) || !replayed && q.Frontier < p.Frontier {
		c.Fatalf("group %s: the progress went back from %+v to %+v", c.name, p, q)
	}
}

// checkFrontier checks that every event up to the reported frontier could have been finished at the time, and that the
// next event could have been unfinished.
func (c *historyCheck) checkFrontier(o recordedInfo, p rheo.PartitionInfo) {
	c.Helper()
	for sequence := int64(1); sequence <= p.Frontier; sequence++ {
		if !c.mayBeFinished(place{p.Partition, sequence}, o.to) {
			c.Fatalf("group %s: the frontier of partition %d was %d, but event %d was not finished (%v)", c.name, p.Partition, p.Frontier, sequence, o.span)
		}
	}
	for _, d := range c.byEvent[place{p.Partition, p.Frontier + 1}] {
		if s := d.finalSettle(); s != nil && s.isBefore(o.span) {
			c.reportDelivery(d, "the frontier was before the event although it was finished")
		}
	}
}
