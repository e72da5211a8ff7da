package rheo

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/skipped"
	"github.com/rheo-go/rheo/store"
)

// This file sends dead letters back to their group. In an ordered group, an orderCheck decides which of them must stay.

// Redrive redelivers dead letters to the group, starting again at attempt 1, and returns the number redriven. It
// ignores dead letters that no longer exist. You can pass any number, because it works in batches (see
// [WithProgress]). If it is interrupted between batches, it returns [ErrAmbiguous] and you can retry the call.
//
// In an ordered group, Redrive leaves a dead letter that has been overtaken: a later event of its key, or of its
// partition under [OrderingPartition], is in flight or finished. Events that are waiting, are dead letters themselves or
// were skipped by the group's filter overtake nothing, so pass all of a key's dead letters in one call, or the oldest
// first. Redrive also leaves a dead letter if it cannot tell, because later events have been erased or trimmed.
//
// If it leaves any, Redrive still redrives the others, and returns their number together with [ErrConflict]. You can
// then redeliver the rest in order with [Group.Replay], which repeats the later events, or redrive them with
// [AllowOutOfOrder]. The check does not lock out running consumers, so it misses a later event that starts just as a
// batch is being stored. To rule that out, [Group.Pause] the group during the call.
//
//	var declined []rheo.DeadLetter
//	for letter, err := range billing.DeadLetters(ctx, rheo.Filter{}) {
//		if err != nil {
//			return err
//		}
//		if strings.Contains(letter.Reason, "card service") {
//			declined = append(declined, letter)
//		}
//	}
//	n, err := billing.Redrive(ctx, declined...)
func (g *Group) Redrive(ctx context.Context, letters ...DeadLetter) (int, error) {
	if err := g.checkCall(ctx); err != nil {
		return 0, g.wrapError("redrive dead letters of", err)
	}
	r := redrive{group: g}
	n, err := r.sendAll(ctx, func(yield func(offset, error) bool) {
		for _, at := range sortOffsets(offsetsOfLetters(letters)) {
			if !yield(at, nil) {
				return
			}
		}
	})
	return int(n), g.wrapError("redrive dead letters of", err)
}

// RedriveAll is like [Group.Redrive], but redrives every dead letter that matches the filter; see
// [Group.DeadLetters]. It reads them a page at a time, so their payloads need not fit in memory. An event that fails
// again during the call is not redriven a second time.
func (g *Group) RedriveAll(ctx context.Context, filter Filter) (int64, error) {
	r := redrive{group: g, listed: make(map[int][]keyedEvent)}
	n, err := r.sendAll(ctx, func(yield func(offset, error) bool) {
		for letter, err := range g.deadLetters(ctx, filter) {
			r.listed[letter.Partition] = append(r.listed[letter.Partition], keyedEvent{letter.Sequence, letter.Key})
			if !yield(offset{letter.Partition, letter.Sequence}, err) {
				return
			}
		}
	})
	return n, g.wrapError("redrive dead letters of", err)
}

type outOfOrderKey struct{}

// AllowOutOfOrder returns a context that makes [Group.Redrive] and [Group.RedriveAll] also redrive the dead letters
// that later events have overtaken. Use it if an old event cannot overwrite newer data, as when your handler sends
// an email or writes one invoice per order.
func AllowOutOfOrder(ctx context.Context) context.Context {
	return context.WithValue(ctx, outOfOrderKey{}, true)
}

// redrive holds the results of one call.
type redrive struct {
	group *Group
	count int64
	left  errkind.OvertakenError
	// listed has the dead letters that the call has read but not sent, by partition. If it is nil, they must be read.
	listed map[int][]keyedEvent
}

// sendAll redrives the dead letters at the offsets, which must be in log order. If there is an order to keep, it first
// collects them all, so that one pass over the log can check every dead letter.
func (r *redrive) sendAll(ctx context.Context, offsets iter.Seq2[offset, error]) (int64, error) {
	var info GroupInfo
	toCheck := make(map[int][]store.Range)
	for ranges, err := range splitIntoSteps(store.Redrive, offsets) {
		if err == nil && len(toCheck) == 0 {
			info, err = r.group.readInfo(store.AllowPending(ctx))
		}
		if err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
		if isOrdered(info.Config.Ordering) && ctx.Value(outOfOrderKey{}) == nil {
			for partition, list := range ranges {
				toCheck[partition] = append(toCheck[partition], list...)
			}
			continue
		}
		if err := r.sendStep(ctx, &info, ranges); err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
		r.forgetListed(ranges)
	}
	if len(toCheck) > 1 { // a partition's dead letters can change while it waits for the others
		r.listed = nil
	}
	for _, partition := range slices.Sorted(maps.Keys(toCheck)) {
		if err := r.sendInOrder(ctx, &info, partition, toCheck[partition]); err != nil {
			return r.count, markAmbiguous(err, r.count > 0)
		}
	}
	if len(r.left.Letters) > 0 {
		r.left.Unit = string(info.Config.Ordering)
		return r.count, &r.left
	}
	return r.count, nil
}

func isOrdered(o Ordering) bool { return o == OrderingKey || o == OrderingPartition }

// forgetListed removes the dead letters that were sent from r.listed, so that it stays small in an unordered group.
func (r *redrive) forgetListed(sent map[int][]store.Range) {
	for partition, letters := range r.listed {
		if ranges := sent[partition]; len(ranges) > 0 {
			last := ranges[len(ranges)-1].To
			r.listed[partition] = slices.DeleteFunc(letters, func(e keyedEvent) bool { return e.sequence <= last })
		}
	}
}

// findLetters returns the dead letters in the ranges, with their keys.
func (r *redrive) findLetters(ctx context.Context, partition int, ranges []store.Range) ([]keyedEvent, error) {
	if r.listed != nil {
		return r.listed[partition], nil
	}
	return r.group.findLetterKeys(ctx, partition, ranges)
}

// sendInOrder redrives those of a partition's dead letters in the ranges that no event has overtaken.
func (r *redrive) sendInOrder(ctx context.Context, info *GroupInfo, partition int, ranges []store.Range) error {
	if partition < 0 || partition >= len(info.Partitions) { // let the store refuse it, as it does in any other group
		return r.sendStep(ctx, info, map[int][]store.Range{partition: ranges})
	}
	letters, err := r.findLetters(ctx, partition, ranges)
	if err != nil {
		return err
	}
	check := newOrderCheck(r.group, info, partition, letters)
	for step := range slices.Chunk(letters, repairStep) {
		// Consumers keep running, so look at what they have done immediately before each step.
		if err := check.catchUp(ctx); err != nil {
			return err
		}
		var free []store.Range
		for _, letter := range step {
			isOvertaken := check.isOvertaken(letter)
			if !isOvertaken && !check.isUnsure(letter) {
				free = store.ExtendRanges(free, letter.sequence)
				continue
			}
			if !isOvertaken {
				r.left.Unsure++
			}
			r.left.Letters = append(r.left.Letters, errkind.LeftLetter{Partition: partition, Sequence: letter.sequence, Key: letter.key})
		}
		if len(free) == 0 {
			continue
		}
		if err := r.sendStep(ctx, &check.info, map[int][]store.Range{partition: free}); err != nil {
			return err
		}
	}
	return nil
}

// sendStep requires an info that has just been read.
func (r *redrive) sendStep(ctx context.Context, info *GroupInfo, ranges map[int][]store.Range) (err error) {
	if err := r.group.noteRedriven(ctx, info, ranges); err != nil {
		return err
	}
	r.count, err = r.group.sendRepair(ctx, r.count, store.Redrive, ranges)
	return err
}

// A lane is a series of events that a group handles in order: those of one key, or those of a whole partition. A dead
// letter lets the rest of its lane continue, so a redrive may deliver it after newer events:
//
//	sequence   1       2          3       4         5
//	key        a       a          a       a         b
//	state      dead    finished   dead    waiting   finished
//
// Event 2 has overtaken event 1. Event 3 can be redriven, because the store then delivers it before event 4.
//
// A group keeps no record of the events that it has finished, so the only way to find event 2 is to read the log. An
// orderCheck does that for all of a redrive's dead letters in one pass, which skips ahead whenever every dead letter so far
// is known to be overtaken.

// keyedEvent is what the check remembers about an event.
type keyedEvent struct {
	sequence int64
	key      string
}

// orderCheck finds out which of one partition's dead letters have been overtaken.
type orderCheck struct {
	group     *Group
	partition int
	ordering  Ordering
	info      GroupInfo // the latest reading
	size      pageSize

	scanned int64        // the pass has covered the log up to this sequence number
	ahead   []keyedEvent // the dead letters that the pass has yet to reach
	// watched has the latest dead letter that the pass has reached in each lane, until that letter is overtaken.
	watched map[string]int64
	// waiting has the later events of watched lanes that a consumer could start at any moment.
	waiting []keyedEvent

	overtakenBy map[string]int64 // for each lane, the latest event that is known to be in flight or finished
	lastMissing int64            // the latest event that the pass has not found in the log
}

// newOrderCheck requires letters in log order.
func newOrderCheck(g *Group, info *GroupInfo, partition int, letters []keyedEvent) *orderCheck {
	const mostInPage = 1000
	c := &orderCheck{
		group: g, partition: partition, ordering: info.Config.Ordering, info: *info, size: newExactPageSize(mostInPage),
		watched: make(map[string]int64), overtakenBy: make(map[string]int64),
	}
	c.ahead = slices.DeleteFunc(slices.Clone(letters), c.isUnordered)
	return c
}

func (c *orderCheck) isUnordered(e keyedEvent) bool { return c.ordering == OrderingKey && e.key == "" }

func (c *orderCheck) laneOf(e keyedEvent) string {
	if c.ordering == OrderingPartition {
		return ""
	}
	return e.key
}

func (c *orderCheck) isOvertaken(letter keyedEvent) bool {
	return letter.sequence < c.overtakenBy[c.laneOf(letter)]
}

// isUnsure reports whether an event that has been erased or trimmed, and whose key is therefore unknown, may have
// overtaken the dead letter.
func (c *orderCheck) isUnsure(letter keyedEvent) bool {
	return !c.isUnordered(letter) && letter.sequence < c.lastMissing
}

// catchUp continues the pass up to the group's cursor. Consumers move on during a long scan, so it repeats until little
// was left to read, or until it is clear that they are as fast as the scan.
func (c *orderCheck) catchUp(ctx context.Context) error {
	const (
		maxRounds = 10
		fewEvents = 16
	)
	ctx = store.AllowPending(ctx)
	for range maxRounds {
		info, err := c.group.readInfo(ctx)
		if err != nil {
			return err
		}
		if info.ID != c.info.ID || len(info.Partitions) != len(c.info.Partitions) {
			return errGroupReplaced
		}
		c.info = info
		waiting := c.waiting
		c.waiting = nil
		if err := c.judgeEvents(ctx, waiting); err != nil {
			return err
		}
		read, err := c.scanLog(ctx)
		if err != nil || read <= fewEvents {
			return err
		}
	}
	return nil
}

// scanLog returns the number of events that it has read.
func (c *orderCheck) scanLog(ctx context.Context) (read int, err error) {
	cursor := c.info.Partitions[c.partition].Cursor()
	filters := parseFilterChanges(&c.info)
	for len(c.watched) > 0 || len(c.ahead) > 0 {
		if len(c.watched) == 0 {
			c.advanceTo(c.ahead[0].sequence)
		}
		for len(c.ahead) > 0 && c.ahead[0].sequence == c.scanned+1 { // a dead letter overtakes nothing
			c.advanceTo(c.ahead[0].sequence)
		}
		if c.scanned >= cursor {
			break
		}
		page, err := c.group.stream.client.store.Read(ctx, store.ReadRequest{
			Stream: c.group.stream.name, Partition: c.partition, After: c.scanned, Limit: int(min(int64(c.size.count), cursor-c.scanned)),
		})
		if err != nil {
			return read, err
		}
		c.size.adaptTo(page)
		read += len(page)
		page = slices.DeleteFunc(page, func(e Event) bool { return e.Sequence > cursor })
		if len(page) == 0 {
			c.lastMissing = cursor
			c.advanceTo(cursor)
		}
		if err := c.judgeEvents(ctx, c.passPage(page, filters)); err != nil {
			return read, err
		}
	}
	return read, nil
}

// advanceTo moves the pass forward, and watches the lanes of the dead letters that it reaches.
func (c *orderCheck) advanceTo(sequence int64) {
	c.scanned = sequence
	for len(c.ahead) > 0 && c.ahead[0].sequence <= sequence {
		c.watched[c.laneOf(c.ahead[0])] = c.ahead[0].sequence
		c.ahead = c.ahead[1:]
	}
}

// passPage advances over a page of the log, and returns the events that may have overtaken a dead letter.
func (c *orderCheck) passPage(page []Event, filters []skipped.Change) (later []keyedEvent) {
	for i := range page {
		e := keyedEvent{page[i].Sequence, page[i].Key}
		if e.sequence > c.scanned+1 {
			c.lastMissing = e.sequence - 1
		}
		c.advanceTo(e.sequence)
		letter, isWatched := c.watched[c.laneOf(e)]
		if isWatched && letter < e.sequence && skipped.MayBeDelivered(filters, (*match.Event)(&page[i])) {
			later = append(later, e)
		}
	}
	return later
}

// judgeEvents records which of the events, which must be in log order, are waiting and which overtake. It reads the
// pending events before the dead letters, because a consumer can turn a pending event into a dead letter in between.
func (c *orderCheck) judgeEvents(ctx context.Context, events []keyedEvent) error {
	offsets := make([]offset, len(events))
	for i, e := range events {
		offsets[i] = offset{c.partition, e.sequence}
	}
	progress, err := c.group.readProgress(ctx, &c.info, offsets)
	if err != nil {
		return err
	}
	var finished []store.Range
	for _, at := range progress.listFinished(offsets) {
		finished = store.ExtendRanges(finished, at.sequence)
	}
	dead, err := c.group.findLetterKeys(ctx, c.partition, finished)
	if err != nil {
		return err
	}
	for i, e := range events {
		pending, isPending := progress.pending[offsets[i]]
		_, isDead := slices.BinarySearchFunc(dead, e, func(a, b keyedEvent) int { return cmp.Compare(a.sequence, b.sequence) })
		switch {
		case isDead:
		case isPending && !isUnderWay(&pending):
			c.waiting = append(c.waiting, e)
		default:
			c.noteOvertaking(e)
		}
	}
	return nil
}

// isUnderWay also covers an event that is between two steps of [Continue], because it will not repeat the earlier steps.
func isUnderWay(e *store.PendingEvent) bool {
	_, progress := lease.SplitProgress(e.LastError)
	return e.Consumer != "" || progress != ""
}

func (c *orderCheck) noteOvertaking(e keyedEvent) {
	lane := c.laneOf(e)
	c.overtakenBy[lane] = max(c.overtakenBy[lane], e.sequence)
	if c.watched[lane] < e.sequence {
		delete(c.watched, lane)
	}
}

// findLetterKeys returns a partition's dead letters within the sorted ranges.
func (g *Group) findLetterKeys(ctx context.Context, partition int, ranges []store.Range) ([]keyedEvent, error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	first := offset{partition, max(ranges[0].From, 1)}
	last := offset{partition, ranges[len(ranges)-1].To}
	var letters []keyedEvent
	for letter, err := range g.deadLettersBetween(ctx, first, last) {
		if err != nil {
			return nil, err
		}
		for ranges[0].To < letter.Sequence {
			ranges = ranges[1:]
		}
		if ranges[0].From <= letter.Sequence {
			letters = append(letters, keyedEvent{letter.Sequence, letter.Key})
		}
	}
	return letters, nil
}
