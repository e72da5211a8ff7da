package storetest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file goes on from history_check.go. It checks the order of deliveries, what each event has become in the end,
// and that no description of a group has claimed more progress than there can have been.

// mayBeFinished reports whether the event may have been finished before a time of the counter.
func (c *historyCheck) mayBeFinished(at place, until int64) bool {
	maxAttempts := c.groupHistory.config.MaxAttempts
	return slices.ContainsFunc(c.byEvent[at], func(d *recordedDelivery) bool {
		if s := d.finalSettle(maxAttempts); s != nil {
			return s.from < until
		}
		return d.successfulSettle() == nil && d.fetch.from < until && maxStrikes(c.byEvent[at]) >= 10
	})
}

// maxStrikes returns how many strikes the event can have got from these deliveries, if no retry has cleared them.
func maxStrikes(list []*recordedDelivery) (strikes int) {
	for _, d := range list {
		switch {
		case d.successfulSettle() != nil:
		case d.Lease.Alone:
			strikes += 4
		default:
			strikes++
		}
	}
	return strikes
}

// checkOrder checks that an ordered group got an event only after all earlier ones were finished, or together with them.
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

// checkEnd checks that every event was acknowledged or is a dead letter, as its last delivery says.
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

// checkLastAttempt compares what has become of an event with its deliveries. The event was never replayed.
func (c *historyCheck) checkLastAttempt(list []*recordedDelivery, letter rheo.DeadLetter, isDead bool) {
	c.Helper()
	last := list[len(list)-1]
	first := slices.IndexFunc(list, func(d *recordedDelivery) bool { return d.Attempt == last.Attempt })
	var end *recordedSettle
	for _, d := range list[first:] {
		end = cmp.Or(end, d.finalSettle(c.groupHistory.config.MaxAttempts))
	}
	attempts := last.Attempt
	if end == nil {
		attempts--
	}
	strikes := maxStrikes(list[first:])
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

// checkInfos checks the descriptions of the group. The positions must never go back, except for the frontier after a replay.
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

// highestDelivered returns the highest sequence that the group has had: the events after it are unfinished, too, but neither in
// flight nor retrying.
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

// checkFrontier checks that all events up to the frontier may have been finished, and that the next one may have been unfinished.
func (c *historyCheck) checkFrontier(o recordedInfo, p rheo.PartitionInfo) {
	c.Helper()
	for sequence := int64(1); sequence <= p.Frontier; sequence++ {
		if !c.mayBeFinished(place{p.Partition, sequence}, o.to) {
			c.Fatalf("group %s: the frontier of partition %d was %d, but event %d was not finished (%v)", c.name, p.Partition, p.Frontier, sequence, o.span)
		}
	}
	for _, d := range c.byEvent[place{p.Partition, p.Frontier + 1}] {
		if s := d.finalSettle(c.groupHistory.config.MaxAttempts); s != nil && s.isBefore(o.span) {
			c.reportDelivery(d, "the frontier was before the event although it was finished")
		}
	}
}
