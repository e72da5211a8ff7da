package rheo

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// If a trim removes an event that is open or a dead letter in a group, the store keeps a copy beside the log. Store.Read returns it, and
// Store.Query does not. This file finds these copies for the calls that must not miss them, and has them removed when they are finished.

// countKept returns the number of copies. IsKnown is false if the store cannot count them.
func (s *Stream) countKept(ctx context.Context) (n int64, isKnown bool, err error) {
	n, err = s.client.store.CountKept(ctx, s.name)
	if errors.Is(err, ErrUnsupported) {
		return 0, false, nil
	}
	return n, err == nil, err
}

// keptEvents returns the selected copies, in the order of the log.
func (s *Stream) keptEvents(ctx context.Context, info *StreamInfo, filter Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		where, err := filter.parse()
		var ranges []keptRange
		if err == nil {
			ranges, err = s.locateKept(ctx, info, &filter)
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
				if r.after <= r.last && meetsAll(where, &page[i]) && !yield(page[i], nil) {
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

// keptRange is a part of a partition that may have copies.
type keptRange struct {
	partition   int
	after, last int64
}

// locateKept returns where the selected copies can be, in the order of the log.
func (s *Stream) locateKept(ctx context.Context, info *StreamInfo, filter *Filter) (ranges []keptRange, err error) {
	if slices.Max(info.First) <= 1 {
		return nil, nil
	}
	places, isKnown, err := s.findKept(ctx, filter)
	if err != nil || isKnown {
		for _, at := range sortPlaces(places) {
			ranges = append(ranges, keptRange{at.partition, at.sequence - 1, at.sequence})
		}
		return ranges, err
	}
	n, isCounted, err := s.countKept(ctx)
	if err != nil || isCounted && n == 0 {
		return nil, err
	}
	for p, first := range info.First {
		if first > 1 {
			ranges = append(ranges, keptRange{p, 0, first - 1})
		}
	}
	return ranges, nil
}

// findKeptOpen returns the places of the selected events that the group has not finished, and that the log no longer has.
func (g *Group) findKeptOpen(ctx context.Context, group *GroupInfo, filter Filter) ([]place, error) {
	s := g.stream
	if group.InFlight+group.Retrying == 0 || !s.client.store.Capabilities().KeepsOpen {
		return nil, nil
	}
	info, err := s.readInfo(store.AllowPending(ctx), s.client.store)
	if err != nil {
		return nil, err
	}
	var places []place
	for event, err := range s.keptEvents(ctx, &info, filter) {
		if err != nil {
			return nil, err
		}
		if event.Partition < len(group.Partitions) && event.Sequence < info.First[event.Partition] {
			places = append(places, place{event.Partition, event.Sequence})
		}
	}
	progress, err := g.readProgress(ctx, group, places)
	return slices.DeleteFunc(places, func(at place) bool {
		_, isOpen := progress.pending[at]
		return !isOpen
	}), err
}

// moveBeforeKept takes the sequences that resolveTime has found in the log. Where the log has no earlier event, it moves them before the first
// copy with the timestamp t or a later one.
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

// readByIDOrKept is readByID, but also looks among the copies for the IDs that the log does not have.
func (s *Stream) readByIDOrKept(ctx context.Context, wanted []eventID) ([]Event, error) {
	events, err := s.readByID(ctx, wanted)
	if err != nil {
		return nil, err
	}
	isFound := make(map[eventID]bool, len(events))
	for i := range events {
		isFound[idOf(&events[i])] = true
	}
	var missing Filter
	for _, e := range wanted {
		if !isFound[e] {
			missing.IDs = append(missing.IDs, e.id)
		}
	}
	if len(missing.IDs) == 0 {
		return events, nil
	}
	info, err := s.readInfo(store.AllowPending(ctx), s.client.store) // after the log, because a trim moves events from there to the copies
	if err != nil {
		return nil, err
	}
	kept, err := Collect(s.keptEvents(ctx, &info, missing))
	return append(kept, events...), err // if an ID was used again, the later event counts
}

// checkSomeKept lets the store check the next copies, and remove those that are finished.
func (s *Stream) checkSomeKept(ctx context.Context, info *StreamInfo) error {
	_, err := s.client.store.Trim(ctx, store.TrimRequest{Stream: s.name, StreamID: info.ID, Limit: trimStep, Through: make([]int64, len(info.Last))})
	return err
}

// checkAllKept follows a trim, which has checked some copies.
func (s *Stream) checkAllKept(ctx context.Context, info *StreamInfo) error {
	n, _, err := s.countKept(ctx)
	for range countChecks(n) {
		if err == nil {
			err = s.checkSomeKept(ctx, info)
		}
	}
	return err
}

// countChecks returns how many calls of checkSomeKept reach n copies, wherever the store begins.
func countChecks(n int64) int64 {
	if n == 0 {
		return 0
	}
	return n/store.KeptPerTrim + 1
}

// keptCheck decides when the trimmer has all copies of a stream checked. Each trim checks only 1,000, and a paused customer can have
// a million. A check of all is due when the trimmer has doubled their number, so finished copies never fill the store. It is also due after a
// minute for each 1,000 copies, and at least once an hour, so they also leave an idle stream.
type keptCheck struct {
	counted   int64 // copies at countedAt
	countedAt time.Time
	added     int64 // by this process since then
	callsLeft int64 // of the check under way
}

func (k *keptCheck) isDue() bool {
	interval := maxTrimRest
	if n := k.counted + k.added; n > 0 {
		interval = min(interval, time.Duration(countChecks(n))*time.Minute)
	}
	return k.callsLeft > 0 || k.added >= max(k.counted, store.KeptPerTrim) || time.Since(k.countedAt) >= interval
}

// checkSome begins or continues a check, for the time of one turn.
func (k *keptCheck) checkSome(ctx context.Context, s *Stream, info *StreamInfo) error {
	began := time.Now()
	if k.callsLeft == 0 {
		n, _, err := s.countKept(ctx)
		if err != nil {
			return err
		}
		*k = keptCheck{counted: n, countedAt: began, callsLeft: countChecks(n)}
	}
	for ; k.callsLeft > 0 && time.Since(began) < maxTrimTime; k.callsLeft-- {
		if err := s.checkSomeKept(ctx, info); err != nil {
			return err
		}
	}
	return nil
}
