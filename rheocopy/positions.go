package rheocopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A copied event gets a new sequence number, and possibly a new partition. Copying a group's state requires knowing
// where its events went, so this file finds them by ID. The journal narrows each search to a small part of the target.

type position struct {
	partition int
	sequence  int64
}

func positionOf(e *rheo.Event) position { return position{e.Partition, e.Sequence} }

// positionSet holds unsorted ranges of sequence numbers, by partition.
type positionSet map[int][]store.Range

func (s positionSet) add(p position) { s[p.partition] = store.ExtendRanges(s[p.partition], p.sequence) }

// sortRanges sorts the ranges and merges adjacent ones, as stores require.
func (s positionSet) sortRanges() map[int][]store.Range {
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

// isInRanges needs sorted ranges.
func isInRanges(ranges []store.Range, sequence int64) bool {
	i, _ := slices.BinarySearchFunc(ranges, sequence, func(r store.Range, sequence int64) int { return cmp.Compare(r.To, sequence) })
	return i < len(ranges) && ranges[i].From <= sequence
}

// findInTarget locates the copies of events from one source partition, and returns their positions keyed by source
// sequence number. It searches each target partition p in (after[p], through[p]]. A nil through means no upper bound.
func (c *copier) findInTarget(ctx context.Context, events []rheo.Event, after, through []int64) (map[int64]position, error) {
	byPartition := make(map[int][]rheo.Event)
	for i := range events {
		p := c.routeEvent(&events[i])
		byPartition[p] = append(byPartition[p], events[i])
	}
	positions := make(map[int64]position, len(events))
	for p, wanted := range byPartition {
		bounds := store.Range{From: after[p] + 1, To: math.MaxInt64}
		if through != nil {
			bounds.To = through[p]
		}
		found, err := c.to.findInRange(ctx, wanted, p, bounds)
		if err != nil {
			return nil, err
		}
		sequences := make(map[[2]string]int64, len(found))
		for i := range found {
			sequences[[2]string{found[i].ID, found[i].Key}] = found[i].Sequence
		}
		for i := range wanted {
			if sequence, ok := sequences[[2]string{wanted[i].ID, wanted[i].Key}]; ok {
				positions[wanted[i].Sequence] = position{p, sequence}
			}
		}
	}
	return positions, nil
}

// findInRange returns the events in a part of a partition that share an ID with one of wanted. It asks the store's index of
// IDs first, because a query scans the range, but that index may lack old IDs and retained copies.
func (s *side) findInRange(ctx context.Context, wanted []rheo.Event, partition int, bounds store.Range) (found []rheo.Event, err error) {
	if s.scheduler != nil {
		ids := slices.Compact(slices.Sorted(slices.Values(listIDs(wanted))))
		found, err = s.scheduler.FindIDs(ctx, s.name, map[int][]string{partition: ids})
		if err != nil && !errors.Is(err, rheo.ErrUnsupported) {
			return nil, err
		}
		found = slices.DeleteFunc(found, func(e rheo.Event) bool { return e.Payload == nil || e.Sequence < bounds.From || e.Sequence > bounds.To })
	}
	isFound := make(map[[2]string]bool, len(found))
	for i := range found {
		isFound[[2]string{found[i].ID, found[i].Key}] = true
	}
	missing := slices.DeleteFunc(slices.Clone(wanted), func(e rheo.Event) bool { return isFound[[2]string{e.ID, e.Key}] })
	if len(missing) == 0 {
		return found, nil
	}
	where := []rheo.Condition{{Field: "partition", Op: "=", Value: partition}, {Field: "sequence", Op: ">=", Value: bounds.From}}
	if bounds.To < math.MaxInt64 {
		where = append(where, rheo.Condition{Field: "sequence", Op: "<=", Value: bounds.To})
	}
	others, err := s.findIDs(ctx, missing, where...)
	return append(found, others...), err
}

// readMarks returns the journal's index (see markType), which ends with the latest step.
func (c *copier) readMarks(ctx context.Context) (marks []step, err error) {
	err = c.journal.readSteps(ctx, []string{markType}, func(s *step) error {
		marks = append(marks, *s)
		return nil
	})
	return append(marks, c.journal.last), err
}

// searchCopies is like findInTarget, but narrows the search with the marks. The events must be sorted by sequence number.
func (c *copier) searchCopies(ctx context.Context, marks []step, events []rheo.Event) (map[int64]position, error) {
	if len(events) == 0 {
		return map[int64]position{}, nil
	}
	findMark := func(e *rheo.Event) int { // the first mark that includes e
		i, _ := slices.BinarySearchFunc(marks, e.Sequence, func(s step, sequence int64) int { return cmp.Compare(s.After[e.Partition], sequence) })
		return min(i, len(marks)-1)
	}
	positions, err := c.findInTarget(ctx, events, marks[max(findMark(&events[0])-1, 0)].Ends, marks[findMark(&events[len(events)-1])].Ends)
	// If the source had an event twice, only its first occurrence was copied, so search the whole target.
	if err == nil && len(positions) < len(events) {
		positions, err = c.findInTarget(ctx, events, marks[0].Ends, nil)
	}
	return positions, err
}

// findCopies is like searchCopies, but fails if an event is missing.
func (c *copier) findCopies(ctx context.Context, marks []step, events []rheo.Event) (map[int64]position, error) {
	positions, err := c.searchCopies(ctx, marks, events)
	for i := range events {
		if _, ok := positions[events[i].Sequence]; !ok && err == nil {
			err = fmt.Errorf("%w: the target no longer has the event %q; %s", rheo.ErrConflict, events[i].ID, startOver)
		}
	}
	return positions, err
}
