package rheocopy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An event has another sequence in the target, and maybe another partition. To copy the state of a group, we must know
// where its events went. This file finds them by their IDs. The journal says in which part of the target to look, so
// that no search reads the whole stream.

// place is where an event is.
type place struct {
	partition int
	sequence  int64
}

// placeSet has ranges of each partition, in any order.
type placeSet map[int][]store.Range

func (s placeSet) add(p place) { s[p.partition] = store.ExtendRanges(s[p.partition], p.sequence) }

// sortRanges returns the set as a store needs it: sorted, and without ranges that touch each other.
func (s placeSet) sortRanges() map[int][]store.Range {
	for p, ranges := range s {
		slices.SortFunc(ranges, func(a, b store.Range) int { return cmp.Compare(a.From, b.From) })
		joined := ranges[:1]
		for _, r := range ranges[1:] {
			if last := &joined[len(joined)-1]; r.From <= last.To+1 {
				last.To = max(last.To, r.To)
			} else {
				joined = append(joined, r)
			}
		}
		s[p] = joined
	}
	return s
}

// findInTarget returns the places in the target of events from one partition of the source, by their sequence there. It looks only after
// the sequences in after, and up to those in through, if that is not nil.
func (c *copier) findInTarget(ctx context.Context, events []rheo.Event, after, through []int64) (map[int64]place, error) {
	byPartition := make(map[int][]rheo.Event)
	for i := range events {
		p := c.routeEvent(&events[i])
		byPartition[p] = append(byPartition[p], events[i])
	}
	places := make(map[int64]place, len(events))
	for p, wanted := range byPartition {
		where := []rheo.Condition{{Field: "partition", Op: "=", Value: p}, {Field: "sequence", Op: ">", Value: after[p]}}
		if through != nil {
			where = append(where, rheo.Condition{Field: "sequence", Op: "<=", Value: through[p]})
		}
		found, err := c.to.findIDs(ctx, wanted, where...)
		if err != nil {
			return nil, err
		}
		sequences := make(map[[2]string]int64, len(found))
		for i := range found {
			sequences[[2]string{found[i].ID, found[i].Key}] = found[i].Sequence
		}
		for i := range wanted {
			if sequence, ok := sequences[[2]string{wanted[i].ID, wanted[i].Key}]; ok {
				places[wanted[i].Sequence] = place{p, sequence}
			}
		}
	}
	return places, nil
}

// findCopies is findInTarget for events that were copied, and are sorted by their sequence. The marks of the journal say where to look.
func (c *copier) findCopies(ctx context.Context, marks []step, events []rheo.Event) (map[int64]place, error) {
	if len(events) == 0 {
		return map[int64]place{}, nil
	}
	findMark := func(e *rheo.Event) int { // the first one after the event
		i, _ := slices.BinarySearchFunc(marks, e.Sequence, func(s step, sequence int64) int { return cmp.Compare(s.After[e.Partition], sequence) })
		return min(i, len(marks)-1)
	}
	places, err := c.findInTarget(ctx, events, marks[max(findMark(&events[0])-1, 0)].Ends, marks[findMark(&events[len(events)-1])].Ends)
	if err == nil && len(places) < len(events) { // the source may have had the same event twice
		places, err = c.findInTarget(ctx, events, marks[0].Ends, nil)
	}
	for i := range events {
		if _, ok := places[events[i].Sequence]; !ok && err == nil {
			err = fmt.Errorf("%w: the target no longer has the event %q; %s", rheo.ErrConflict, events[i].ID, startOver)
		}
	}
	return places, err
}
