package rheo

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/store"
)

// When an event runs out of attempts or is rejected, the group counts it as finished and records it as a dead letter.
// This file lists and discards dead letters, and group_redrive.go redrives them.

// DeadLetter is an event that a group has given up on and moved to its dead-letter queue (DLQ). It includes the
// event even if retention has since removed it from the stream.
type DeadLetter struct {
	Event
	// Attempts is the number of times the event was attempted.
	Attempts int `json:"attempts"`
	// Reason is the error of the last attempt, or the one passed to [Reject].
	Reason string `json:"reason"`
	// FailedAt is when the event became a dead letter.
	FailedAt time.Time `json:"failed_at"`
}

// DeadLetters returns the group's dead letters, ordered by partition and sequence number. An empty filter selects all
// of them. If the filter's IDs, Keys or Types list is empty but not nil, DeadLetters returns [ErrInvalid], so that you
// cannot discard or redrive the whole queue by mistake.
//
// The filter's Since and Before compare the event's timestamp. To select by when the group gave up on the event, set
// FailedSince and FailedBefore.
func (g *Group) DeadLetters(ctx context.Context, filter Filter) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for letter, err := range g.deadLetters(ctx, filter) {
			if !yield(letter, g.wrapError("read the dead letters of", err)) {
				return
			}
		}
	}
}

func (g *Group) deadLetters(ctx context.Context, filter Filter) iter.Seq2[DeadLetter, error] {
	since := filter.FailedSince
	before := filter.FailedBefore
	isInPeriod := func(t time.Time) bool { return !t.Before(since) && (before.IsZero() || t.Before(before)) }
	filter.FailedSince = time.Time{}
	filter.FailedBefore = time.Time{}
	return func(yield func(DeadLetter, error) bool) {
		where, err := filter.parse()
		if err := cmp.Or(err, filter.checkLists(), g.checkCall(ctx)); err != nil {
			yield(DeadLetter{}, err)
			return
		}
		offsets, isKnown, err := g.stream.findOffsetsByID(ctx, &filter)
		if err != nil {
			yield(DeadLetter{}, err)
			return
		}
		first, last := findOffsetBounds(where)
		letters := g.deadLettersBetween(ctx, first, last)
		if isKnown {
			// Always read at least one offset, so that a missing group is reported as an error.
			letters = g.deadLettersAt(ctx, append(offsets, first))
		}
		for letter, err := range letters {
			isSelected := false
			if err == nil && isInPeriod(letter.FailedAt) {
				isSelected, err = checkMatch(ctx, where, &letter.Event)
			}
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			if isSelected && !yield(letter, nil) {
				return
			}
		}
	}
}

// findOffsetBounds returns the bounds within which all matching events lie. Only equality conditions on the partition
// or sequence number narrow them.
func findOffsetBounds(where []store.Predicate) (first, last offset) {
	first = offset{0, 1}
	last = offset{store.MaxPartitions, math.MaxInt64}
	for _, p := range where {
		if p.Op != "=" {
			continue
		}
		number, _ := p.Values[0].(json.Number)
		n, err := number.Int64()
		switch {
		case err != nil:
		case p.Field == "partition" && n >= 0 && n < store.MaxPartitions:
			first.partition = int(n)
			last.partition = int(n)
		case p.Field == "sequence" && n > 0:
			first.sequence = n
			last.sequence = n
		}
	}
	return first, last
}

// deadLettersBetween yields the dead letters from first to last inclusive, in log order.
func (g *Group) deadLettersBetween(ctx context.Context, first, last offset) iter.Seq2[DeadLetter, error] {
	const mostInPage = 100
	return func(yield func(DeadLetter, error) bool) {
		size := newExactPageSize(mostInPage)
		if first == last {
			size.count = 1
		}
		var after *DeadLetter
		if first != (offset{0, 1}) {
			after = &DeadLetter{Event: Event{Partition: first.partition, Sequence: first.sequence - 1}}
		}
		for {
			page, err := g.readDeadLetters(ctx, after, size.count)
			if err != nil {
				yield(DeadLetter{}, err)
				return
			}
			bytes := 0
			for i := range page {
				bytes += sizeOf(&page[i].Event)
				order := compareOffsets(offset{page[i].Partition, page[i].Sequence}, last)
				if order > 0 || !yield(page[i], nil) || order == 0 {
					return
				}
			}
			if len(page) < size.count {
				return
			}
			size.adaptToBytes(len(page), bytes)
			after = &page[len(page)-1]
		}
	}
}

func (g *Group) readDeadLetters(ctx context.Context, after *DeadLetter, limit int) ([]DeadLetter, error) {
	page, err := g.stream.client.store.DeadLetters(ctx, g.stream.name, g.name, after, limit)
	for i := range page {
		page[i].Reason = consumer.ReasonOfDeadLetter(page[i].Reason)
	}
	return page, err
}

// Discard removes dead letters and returns the number removed, ignoring any that no longer exist. The events remain
// in the stream, and count as finished for this group.
func (g *Group) Discard(ctx context.Context, letters ...DeadLetter) (int, error) {
	n, err := g.repairEvents(ctx, store.Discard, offsetsOfLetters(letters))
	return n, g.wrapError("discard dead letters of", err)
}

func offsetsOfLetters(letters []DeadLetter) []offset {
	offsets := make([]offset, len(letters))
	for i := range letters {
		offsets[i] = offset{letters[i].Partition, letters[i].Sequence}
	}
	return offsets
}

// Dead letters are not indexed by ID or key. To avoid scanning them all, a search by ID first finds the event's offset,
// in the log or among the retained copies, and then reads only the dead letter at that offset.

// findOffsetsByID returns the offsets of the events with the filter's IDs. If there are too many IDs or the store can't
// look them up, isKnown is false and the caller has to scan instead.
func (s *Stream) findOffsetsByID(ctx context.Context, filter *Filter) (offsets []offset, isKnown bool, err error) {
	if !s.client.store.canFindKept() || len(filter.IDs) == 0 || len(filter.IDs) > maxLookups {
		return nil, false, nil
	}
	// Query the log first, because a concurrent trim moves events from the log to the retained copies.
	for event, err := range s.query(ctx, Filter{IDs: filter.IDs}, QueryOptions{}) {
		if err != nil {
			return nil, false, err
		}
		offsets = append(offsets, offset{event.Partition, event.Sequence})
	}
	kept, isKnown, err := s.findKept(ctx, filter)
	return append(offsets, kept...), isKnown, err
}

// deadLettersAt yields the dead letters at the offsets, in log order. It sorts the slice in place.
func (g *Group) deadLettersAt(ctx context.Context, offsets []offset) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for _, p := range sortOffsets(offsets) {
			for letter, err := range g.deadLettersBetween(ctx, p, p) {
				if !yield(letter, err) || err != nil {
					return
				}
			}
		}
	}
}

// A group can collect 100,000 dead letters in a year, too many to read just to learn what failed today. Since stores
// sort dead letters by sequence number, and recent failures are mostly recent events, we search each partition
// backwards.

// LastDeadLetterReader is an optional interface for a [Store] that can read dead letters in reverse. Without it,
// [Group.RecentDeadLetters] has to read them all.
type LastDeadLetterReader interface {
	// LastDeadLetters returns the dead letters with the highest sequence numbers, up to limit per partition, in any
	// order. Only the partition and sequence number of each event need to be set.
	LastDeadLetters(ctx context.Context, stream, group string, limit int) ([]DeadLetter, error)
}

// RecentDeadLetters returns the dead letters that failed at or after since, newest first. Only the stream,
// partition and sequence number of each event are set. If there are more than 10,000, the result may be truncated
// to that number, in which case isCut is true.
//
// The cost of a call does not grow with the number of older dead letters. If the group has more than 1,000 dead
// letters, RecentDeadLetters reads each partition backwards and stops when it no longer finds recent ones. It can
// therefore miss an old event that failed again after a redrive. Use [Group.DeadLetters] if you need a complete list.
func (g *Group) RecentDeadLetters(ctx context.Context, since time.Time) (letters []DeadLetter, isCut bool, err error) {
	letters, isCut, err = g.findRecentLetters(ctx, since)
	if err != nil {
		return nil, false, g.wrapError("read the dead letters of", err)
	}
	g.tidyLetters(letters)
	return letters, isCut, nil
}

// tidyLetters normalizes the results of different stores and sorts them newest first.
func (g *Group) tidyLetters(letters []DeadLetter) {
	for i := range letters {
		letters[i].Event = Event{Stream: g.stream.name, Partition: letters[i].Partition, Sequence: letters[i].Sequence}
		letters[i].Reason = consumer.ReasonOfDeadLetter(letters[i].Reason)
	}
	slices.SortStableFunc(letters, func(a, b DeadLetter) int { return b.FailedAt.Compare(a.FailedAt) })
}

// sampleDeadLetters is like RecentDeadLetters, but makes a single store call, for at most about 1,000 dead letters.
func (g *Group) sampleDeadLetters(ctx context.Context, info *GroupInfo, since time.Time) (letters []DeadLetter, isCut bool, err error) {
	limit := chooseLetterLimit(info)
	letters, err = g.stream.client.store.LastDeadLetters(ctx, g.stream.name, g.name, limit)
	mayHaveMore := mayHaveEarlierRecent(letters, since, limit)
	if errors.Is(err, ErrUnsupported) {
		letters, err = g.readLatePage(ctx, info)
		mayHaveMore = true
	}
	if err != nil {
		return nil, false, g.wrapError("read the dead letters of", err)
	}
	isCut = mayHaveMore && int64(len(letters)) < info.DeadLetters
	letters = slices.DeleteFunc(letters, func(d DeadLetter) bool { return d.FailedAt.Before(since) })
	g.tidyLetters(letters)
	return letters, isCut, nil
}

// readLatePage is the fallback for stores that cannot read dead letters backwards. If they don't all fit in one page,
// it reads from shortly before the group's cursor in the longest partition.
func (g *Group) readLatePage(ctx context.Context, info *GroupInfo) ([]DeadLetter, error) {
	const limit = 100 // small, because this read includes payloads
	if info.DeadLetters <= limit {
		return g.readDeadLetters(ctx, nil, limit)
	}
	p := slices.MaxFunc(info.Partitions, func(a, b PartitionInfo) int { return cmp.Compare(a.Last, b.Last) })
	after := DeadLetter{Event: Event{Partition: p.Partition, Sequence: max(0, p.Cursor()-limit)}}
	return g.readDeadLetters(ctx, &after, limit)
}

// chooseLetterLimit returns the per-partition limit for the first read.
func chooseLetterLimit(info *GroupInfo) int {
	const (
		inAll            = 1000
		leastInPartition = 12 // package diagnosis needs more than ten
	)
	if info.DeadLetters <= inAll {
		return inAll
	}
	return max(inAll/len(info.Partitions), leastInPartition)
}

const maxRecentLetters = 10_000

func (g *Group) findRecentLetters(ctx context.Context, since time.Time) (recent []DeadLetter, isCut bool, err error) {
	info, err := g.readInfo(ctx)
	if err != nil || info.DeadLetters == 0 {
		return nil, false, err
	}
	limit := chooseLetterLimit(&info)
	for {
		letters, err := g.stream.client.store.LastDeadLetters(ctx, g.stream.name, g.name, limit)
		if errors.Is(err, ErrUnsupported) {
			return g.scanRecentLetters(ctx, since)
		}
		if err != nil {
			return nil, false, err
		}
		isComplete := int64(len(letters)) >= info.DeadLetters || !mayHaveEarlierRecent(letters, since, limit)
		recent = slices.DeleteFunc(letters, func(d DeadLetter) bool { return d.FailedAt.Before(since) })
		if isComplete || len(recent) >= maxRecentLetters {
			return recent, !isComplete, nil
		}
		limit *= 4
	}
}

// mayHaveEarlierRecent guesses whether reading further back would find more recent failures. It assumes so if some
// partition returned a full page in which at least half of the dead letters are recent.
func mayHaveEarlierRecent(letters []DeadLetter, since time.Time, limit int) bool {
	all := make(map[int]int)
	recent := make(map[int]int)
	for i := range letters {
		all[letters[i].Partition]++
		if !letters[i].FailedAt.Before(since) {
			recent[letters[i].Partition]++
		}
	}
	for partition, n := range recent {
		if all[partition] == limit && 2*n >= limit {
			return true
		}
	}
	return false
}

func (g *Group) scanRecentLetters(ctx context.Context, since time.Time) (recent []DeadLetter, isCut bool, err error) {
	for letter, err := range g.deadLetters(ctx, Filter{}) {
		if err != nil {
			return nil, false, err
		}
		if letter.FailedAt.Before(since) {
			continue
		}
		if len(recent) == maxRecentLetters {
			return recent, true, nil
		}
		letter.Event = Event{Partition: letter.Partition, Sequence: letter.Sequence}
		recent = append(recent, letter)
	}
	return recent, false, nil
}
