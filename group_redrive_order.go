package rheo

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/skipped"
	"github.com/rheo-go/rheo/store"
)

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

func compareSequences(a, b keyedEvent) int { return cmp.Compare(a.sequence, b.sequence) }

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
	// dead has the later dead letters of watched lanes, which another call could redrive at any moment.
	dead []keyedEvent

	overtakenBy map[string]int64 // for each lane, the latest event that is known to be in flight or finished

	gaps []store.Range // the events that the pass has not found in the log, until explainGaps has seen them
	// These are the latest such events of any kind, that were trimmed, and that were erased other than by their key.
	lastMissing, lastTrimmed, lastErased int64
	firstInLog                           int64 // as of the latest gap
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

// precedesTrimmed reports whether a trimmed event, whose key is unknown, may have overtaken the dead letter.
func (c *orderCheck) precedesTrimmed(letter keyedEvent) bool {
	return !c.isUnordered(letter) && letter.sequence < c.lastTrimmed
}

// precedesErased is like precedesTrimmed for erased events. An erasure reaches the trimmed dead letters last, so for those
// even an erasure by key counts.
func (c *orderCheck) precedesErased(letter keyedEvent) bool {
	last := c.lastErased
	if letter.sequence < c.firstInLog {
		last = c.lastMissing
	}
	return !c.isUnordered(letter) && letter.sequence < last
}

func (c *orderCheck) isFree(letter keyedEvent) bool {
	return !c.isOvertaken(letter) && !c.precedesTrimmed(letter) && !c.precedesErased(letter)
}

// listFree returns the dead letters that can be redriven in order.
func (c *orderCheck) listFree(letters []keyedEvent) (free []store.Range) {
	for _, letter := range letters {
		if c.isFree(letter) {
			free = store.ExtendRanges(free, letter.sequence)
		}
	}
	return free
}

// addLeft adds a dead letter that isn't free to a redrive's error.
func (c *orderCheck) addLeft(left *errkind.OvertakenError, letter keyedEvent) {
	switch {
	case c.isOvertaken(letter):
	case c.precedesTrimmed(letter):
		left.BeforeTrimmed++
	default:
		left.BeforeErased++
	}
	left.Letters = append(left.Letters, errkind.LeftLetter{Partition: c.partition, Sequence: letter.sequence, Key: letter.key})
	left.Unit = string(c.ordering)
	left.UsesInbox = c.info.History.UsesInbox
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
		if err == nil {
			err = c.explainGaps(ctx)
		}
		if err != nil || read <= fewEvents {
			return err
		}
	}
	return nil
}

// recheckDead finds out what has become of the dead letters that follow the sequence number. Rereading a great many for
// each step would take too long, so it then relies on the lock to show whether another redrive has been at work.
func (c *orderCheck) recheckDead(ctx context.Context, after int64, wasLastHolder bool) error {
	c.dead = slices.DeleteFunc(c.dead, func(e keyedEvent) bool { return e.sequence <= after })
	if wasLastHolder && len(c.dead) > repairStep {
		return nil
	}
	dead := c.dead
	c.dead = nil
	return c.judgeEvents(store.AllowPending(ctx), dead)
}

// explainGaps finds out why events are missing. It reads the stream and the group anew, because a trim or an erasure
// may have happened during the scan.
func (c *orderCheck) explainGaps(ctx context.Context) error {
	if len(c.gaps) == 0 {
		return nil
	}
	stream, err := c.group.stream.readInfo(ctx, c.group.stream.client.store)
	if err != nil {
		return err
	}
	info, err := c.group.readInfo(ctx)
	if err != nil {
		return err
	}
	if info.ID != c.info.ID || c.partition >= len(stream.First) {
		return errGroupReplaced
	}
	var erasures store.Erasures
	if c.ordering == OrderingKey {
		erasures = info.History.Erasures[c.partition]
	}
	c.firstInLog = stream.First[c.partition]
	for _, gap := range c.gaps {
		c.lastMissing = gap.To
		if gap.From < c.firstInLog {
			c.lastTrimmed = min(gap.To, c.firstInLog-1)
		}
		switch {
		case gap.To > erasures.Known:
			c.lastErased = gap.To
		case gap.From <= erasures.Reach:
			c.lastErased = min(gap.To, erasures.Reach)
		}
	}
	c.gaps = nil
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
			c.gaps = append(c.gaps, store.Range{From: c.scanned + 1, To: cursor})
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
		letter := c.ahead[0]
		if _, ok := c.watched[c.laneOf(letter)]; ok {
			c.dead = append(c.dead, letter)
		}
		c.watched[c.laneOf(letter)] = letter.sequence
		c.ahead = c.ahead[1:]
	}
}

// passPage advances over a page of the log, and returns the events that may have overtaken a dead letter.
func (c *orderCheck) passPage(page []Event, filters []skipped.Change) (later []keyedEvent) {
	for i := range page {
		e := keyedEvent{page[i].Sequence, page[i].Key}
		if e.sequence > c.scanned+1 {
			c.gaps = append(c.gaps, store.Range{From: c.scanned + 1, To: e.sequence - 1})
		}
		c.advanceTo(e.sequence)
		letter, isWatched := c.watched[c.laneOf(e)]
		if isWatched && letter < e.sequence && skipped.MayBeDelivered(filters, (*match.Event)(&page[i])) {
			later = append(later, e)
		}
	}
	return later
}

// judgeEvents records which of the events are waiting, which are dead letters and which overtake. It reads the
// pending events before the dead letters, because a consumer can turn a pending event into a dead letter in between.
func (c *orderCheck) judgeEvents(ctx context.Context, events []keyedEvent) error {
	slices.SortFunc(events, compareSequences)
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
		_, isDead := slices.BinarySearchFunc(dead, e, compareSequences)
		switch {
		case isDead:
			c.dead = append(c.dead, e)
		case isPending && !isUnderWay(&pending):
			c.waiting = append(c.waiting, e)
		default:
			c.noteOvertaking(e)
		}
	}
	return nil
}

// isUnderWay also covers an event that is between two steps of [Continue], because it will not repeat the earlier steps,
// and one whose lease has expired, because a stalled consumer can still acknowledge it.
func isUnderWay(e *store.PendingEvent) bool {
	_, progress := lease.SplitProgress(e.LastError)
	return e.Consumer != "" || e.HasExpiredLease || progress != ""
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
