package rheo

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/search"
	"github.com/rheo-go/rheo/store"
)

// When a trim removes an event that is pending or a dead letter in some group, the store retains a copy, called a kept
// event. Store.Read returns these copies but Store.Query does not, so this file finds them for the calls that must not
// miss any. stream_trim.go removes them once no group needs them.

// countKept returns the number of retained copies, if the store can count them.
func (s *Stream) countKept(ctx context.Context) (n int64, isKnown bool, err error) {
	n, err = s.client.store.CountKept(ctx, s.name)
	if errors.Is(err, ErrUnsupported) {
		return 0, false, nil
	}
	return n, err == nil, err
}

// KeptEvents returns the matching events that were trimmed from the log but are retained because a group still
// needs them, as pending events or dead letters. [Stream.Query] does not find these events. They are ordered by
// partition and sequence number, and may remain listed for up to two hours after they are finished.
//
// If you call both Query and KeptEvents, retention may trim an event from the log between the two calls. Call Query
// first so that you do not miss such an event, though it can then appear in both results.
func (s *Stream) KeptEvents(ctx context.Context, filter Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for event, err := range s.readKept(ctx, filter) {
			if !yield(event, s.wrapError("read the kept events of", err)) {
				return
			}
		}
	}
}

// readKept is like keptEvents, but reads the stream's bounds itself when the iteration starts.
func (s *Stream) readKept(ctx context.Context, filter Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		info, err := s.readInfo(store.AllowPending(ctx), s.client.store)
		if err != nil {
			yield(Event{}, err)
			return
		}
		s.keptEvents(ctx, &info, filter)(yield)
	}
}

// keptEvents yields the matching retained copies in log order.
func (s *Stream) keptEvents(ctx context.Context, info *StreamInfo, filter Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		where, err := filter.parse()
		var ranges []keptRange
		if err == nil {
			ranges, err = s.locateKept(ctx, info, &filter, where)
		}
		size := newExactPageSize(pendingPage)
		for len(ranges) > 0 && err == nil {
			r := &ranges[0]
			var page []Event
			page, err = s.client.store.Read(store.AllowPending(ctx), store.ReadRequest{
				Stream: s.name, Partition: r.partition, After: r.after, Limit: int(min(int64(size.count), r.last-r.after)),
			})
			size.adaptTo(page)
			for i := range page {
				r.after = page[i].Sequence
				isSelected, err := checkMatch(ctx, where, &page[i])
				if err != nil {
					yield(Event{}, err)
					return
				}
				if r.after <= r.last && isSelected && !yield(page[i], nil) {
					return
				}
			}
			if len(page) == 0 || r.after >= r.last {
				ranges = ranges[1:]
			}
		}
		if err != nil {
			yield(Event{}, err)
		}
	}
}

// keptRange is a range of sequence numbers, (after, last], that may contain retained copies.
type keptRange struct {
	partition   int
	after, last int64
}

// locateKept returns the ranges that may contain matching copies, in log order. where is the parsed form of filter.
func (s *Stream) locateKept(ctx context.Context, info *StreamInfo, filter *Filter, where []store.Predicate) ([]keptRange, error) {
	var ranges []keptRange
	for _, b := range search.SelectBlocks(&store.QueryRequest{Where: where}, len(info.First)) {
		r := keptRange{b.Partition, b.First - 1, min(b.Last, info.First[b.Partition]-1)}
		if r.after < r.last {
			ranges = append(ranges, r)
		}
	}
	if len(ranges) == 0 {
		return nil, nil
	}
	offsets, isKnown, err := s.findKept(ctx, filter)
	if err != nil || isKnown {
		ranges = nil
		for _, at := range sortOffsets(offsets) {
			// On MongoDB, an unfinished trim has copies of events that are still in the log. Leave those out, because
			// Replay relies on every kept event preceding the log.
			if at.partition < len(info.First) && at.sequence < info.First[at.partition] {
				ranges = append(ranges, keptRange{at.partition, at.sequence - 1, at.sequence})
			}
		}
		return ranges, err
	}
	if len(ranges) == 1 { // counting first would cost as much as reading the one range
		return ranges, nil
	}
	n, isCounted, err := s.countKept(ctx)
	if err != nil || isCounted && n == 0 {
		return nil, err
	}
	return ranges, nil
}

// findKeptToReplay returns the offsets of the retained copies that match a replay's filter. The first list has the
// events that are pending in this group. The second has possible dead letters, which must also match the group's own
// filter.
func (g *Group) findKeptToReplay(
	ctx context.Context, group *GroupInfo, filter Filter, own []store.Predicate,
) (open, dead []offset, err error) {
	mayBeOpen := group.InFlight+group.Retrying > 0 && g.stream.client.store.Capabilities().KeepsOpen
	if !mayBeOpen && group.DeadLetters == 0 {
		return nil, nil, nil
	}
	for event, err := range g.stream.readKept(ctx, filter) {
		if err != nil {
			return nil, nil, err
		}
		if event.Partition >= len(group.Partitions) {
			continue
		}
		at := offset{event.Partition, event.Sequence}
		if mayBeOpen {
			open = append(open, at)
		}
		if group.DeadLetters > 0 && meetsAll(own, &event) {
			dead = append(dead, at)
		}
	}
	progress, err := g.readProgress(ctx, group, open)
	isOpen := func(at offset) bool {
		_, ok := progress.pending[at]
		return ok
	}
	open = slices.DeleteFunc(open, func(at offset) bool { return !isOpen(at) })
	return open, slices.DeleteFunc(dead, isOpen), err
}

// moveBeforeKept corrects the result of resolveTime, which searches only the log. If a partition's position is at the
// very start of its log, retained copies may also be recent enough, so the position moves back to just before the first
// copy with a timestamp at or after t.
func (s *Stream) moveBeforeKept(ctx context.Context, info *StreamInfo, after []int64, t time.Time) error {
	for event, err := range s.keptEvents(ctx, info, Filter{}) {
		if err != nil {
			return err
		}
		p := event.Partition
		if after[p] < info.First[p] && !event.Timestamp.Before(t) {
			after[p] = min(after[p], event.Sequence-1)
		}
	}
	return nil
}

// maxLookups is the most retained copies or dead letters that we read one by one instead of scanning.
const maxLookups = 50

// findKept looks up the offsets of retained copies by the filter's IDs or keys. isKnown is false if the store can't
// answer or finds more than maxLookups copies. A partial list is still returned, because traces use it.
func (s *Stream) findKept(ctx context.Context, filter *Filter) (offsets []offset, isKnown bool, err error) {
	const maxValues = 1000 // databases limit the parameters per statement
	r := store.KeptRequest{Stream: s.name, IDs: filter.IDs, Limit: maxLookups + 1}
	if len(r.IDs) == 0 {
		r.Keys = filter.Keys
	}
	values := slices.Concat(r.IDs, r.Keys)
	isUnusual := func(value string) bool { return value == "" || checkText("value", value, store.MaxKeyBytes) != nil }
	if !s.client.store.canFindKept() || len(values) == 0 || len(values) > maxValues || slices.ContainsFunc(values, isUnusual) {
		return nil, false, nil
	}
	found, err := s.client.store.FindKept(ctx, r)
	for _, p := range found {
		offsets = append(offsets, offset{p.Partition, p.Sequence})
	}
	return offsets, len(offsets) <= maxLookups, err
}

func wasTrimmed(s *StreamInfo) bool {
	return slices.ContainsFunc(s.First, func(first int64) bool { return first > 1 })
}
