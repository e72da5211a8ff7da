package rheocopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// Stores have no call that sets a group's whole state, so the copy rebuilds that state with ordinary calls. Suppose
// that the group has reached event 100, event 40 is a dead letter, and event 97 is waiting for a retry:
//
//  1. Create the group, positioned after the copy of event 100.
//  2. Replay the copy of event 40, fetch it, and reject it with the same reason.
//  3. Replay the copy of event 97, fetch it, and fail it with the remaining delay.

// groupCopier recreates one of the source's groups in the target.
type groupCopier struct {
	*copier
	group *rheo.GroupInfo
	ended *endedJobs
	marks []step
	open  positionSet // unfinished events before the group's start position, to be replayed
}

func (c *copier) copyGroups(ctx context.Context, s *state, marks []step) error {
	for i := range s.groups {
		g := groupCopier{copier: c, group: &s.groups[i], ended: s.jobs, marks: marks, open: make(positionSet)}
		if err := g.copyGroup(ctx); err != nil {
			return fmt.Errorf("group %q: %w", g.group.Name, err)
		}
		c.result.Groups++
	}
	return nil
}

func (g *groupCopier) copyGroup(ctx context.Context) error {
	start, err := g.findPosition(ctx)
	if err != nil {
		return err
	}
	to := g.to.store
	stream := g.to.name
	name := g.group.Name
	if err := g.to.deleteGroup(ctx, name); err != nil {
		return err
	}
	config := g.group.Config
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	if g.group.HasDefaultOrdering {
		config.Ordering = "" // so that a program can still choose one
	}
	// Use a temporary configuration without a filter or an attempt limit, so that every replayed event can be fetched
	// and a retry can't turn into a dead letter.
	plain := rheo.GroupConfig{Start: config.Start, Ordering: config.Ordering, MaxAttempts: -1}
	if err := to.EnsureGroup(ctx, stream, name, plain, start); err != nil {
		return err
	}
	if err := g.from.readDeadLetters(ctx, name, func(page []rheo.DeadLetter) error { return g.addDeadLetters(ctx, page) }); err != nil {
		return err
	}
	if err := g.from.readPending(ctx, name, func(page []store.PendingEvent) error { return g.addPending(ctx, page) }); err != nil {
		return err
	}
	if err := g.replayEvents(ctx, g.open); err != nil {
		return err
	}
	if err := to.EnsureGroup(changes.WithRole(ctx, g.group.FilterSetBy), stream, name, config, start); err != nil {
		return err
	}
	if err := g.copyInboxNote(ctx); err != nil {
		return err
	}
	if err := g.copyLimits(ctx); err != nil || g.group.Paused == "" {
		return err
	}
	return to.PauseGroup(ctx, stream, name, g.group.Paused, g.group.PausedUntil)
}

// copyInboxNote lets a redrive in the target give the advice that a group with an inbox needs.
func (g *groupCopier) copyInboxNote(ctx context.Context) error {
	keeper, ok := wrapped.As[store.HistoryKeeper](g.to.store)
	if !ok || !g.group.History.UsesInbox {
		return nil
	}
	return keeper.ChangeHistory(ctx, g.to.name, g.group.Name, store.HistoryChange{UsesInbox: true})
}

// findPosition returns the start position for the target group, such that the source group has received none of the
// events after it. Because a copy can interleave partitions, some earlier events may be undelivered too, and those are
// added to g.open. The position also lies after the events of ended jobs, which become finished by not being replayed.
func (g *groupCopier) findPosition(ctx context.Context) ([]int64, error) {
	cursors, err := g.from.findCursors(ctx, g.group)
	if err != nil {
		return nil, err
	}
	earliest := g.ended.extendCursors(g.group.Name, cursors)
	at := slices.IndexFunc(g.marks, func(s step) bool { return isAtLeast(s.After, earliest) })
	if at < 0 {
		return nil, ErrSourceChanged
	}
	for at+1 < len(g.marks) && slices.Equal(g.marks[at+1].After, g.marks[at].After) {
		at++ // these journal steps differ only in their erased IDs
	}
	isSelected, err := g.group.Config.Filter.Matcher()
	if err != nil {
		return nil, err
	}
	fresh := make(positionSet)
	selected := make(positionSet)
	for p := range cursors {
		err := g.from.readPages(ctx, p, cursors[p], g.marks[at].After[p], func(page []rheo.Event) error {
			page = g.ended.dropEvents(g.group.Name, page)
			positions, err := g.findCopies(ctx, g.marks, page)
			for i := range page {
				fresh.add(positions[page[i].Sequence])
				if isSelected(&page[i]) {
					selected.add(positions[page[i].Sequence])
				}
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	start := slices.Clone(g.marks[at].Ends)
	for p, ranges := range fresh.sortRanges() {
		if last := ranges[len(ranges)-1]; last.To == start[p] {
			start[p] = last.From - 1
		}
	}
	for p, ranges := range selected.sortRanges() {
		for _, r := range ranges {
			if r.From <= start[p] {
				g.open[p] = append(g.open[p], r)
			}
		}
	}
	return start, nil
}

// findCursors returns the last sequence number that the group has reached in each partition. It derives them from the
// unfinished count, which consists of the pending events plus all events after the cursor.
func (s *side) findCursors(ctx context.Context, group *rheo.GroupInfo) ([]int64, error) {
	cursors := make([]int64, len(group.Partitions))
	for _, p := range group.Partitions {
		cursors[p.Partition] = p.Last - p.Unfinished
	}
	err := s.readPending(ctx, group.Name, func(page []store.PendingEvent) error {
		cursors[page[0].Partition] += int64(len(page))
		return nil
	})
	return cursors, err
}

func (g *groupCopier) addDeadLetters(ctx context.Context, letters []rheo.DeadLetter) error {
	letters = g.ended.dropLetters(g.group.Name, letters)
	positions, err := g.findCopies(ctx, g.marks, listLetterEvents(letters))
	if err != nil {
		return err
	}
	failures := make(map[position]store.Settlement, len(letters))
	for i := range letters {
		failures[positions[letters[i].Sequence]] = store.Settlement{Outcome: store.Reject, Reason: letters[i].Reason}
	}
	if err := g.failEvents(ctx, failures); err != nil {
		return err
	}
	if len(failures) > 0 {
		return fmt.Errorf("%w: another consumer is fetching events from the target; stop it, and copy again", rheo.ErrConflict)
	}
	g.result.DeadLetters += int64(len(letters))
	return nil
}

func (g *groupCopier) addPending(ctx context.Context, pending []store.PendingEvent) error {
	pending = g.ended.dropPending(g.group.Name, pending)
	events, err := g.from.readPendingEvents(ctx, pending)
	if err != nil {
		return err
	}
	positions, err := g.findCopies(ctx, g.marks, events)
	if err != nil {
		return err
	}
	failures := make(map[position]store.Settlement)
	for _, e := range pending {
		at, ok := positions[e.Sequence]
		delay := min(time.Until(e.Until), store.MaxDelay)
		switch {
		case !ok: // the event is no longer in the source's log
		case e.Consumer != "" || delay <= 0:
			g.open.add(at)
		case e.Attempts > 0:
			failures[at] = store.Settlement{Outcome: store.Retry, Delay: delay, Reason: e.LastError}
		default:
			failures[at] = store.Settlement{Outcome: store.Release, Delay: delay}
		}
	}
	// Events that can't be fetched are blocked by an earlier event, and simply stay unfinished.
	return g.failEvents(ctx, failures)
}

func (g *groupCopier) replayEvents(ctx context.Context, positions positionSet) error {
	const mostRanges = 5000 // a store may refuse more ranges in one call
	for p, ranges := range positions.sortRanges() {
		for some := range slices.Chunk(ranges, mostRanges) {
			r := store.RepairRequest{Stream: g.to.name, Group: g.group.Name, Action: store.Replay, Ranges: map[int][]store.Range{p: some}}
			if _, err := g.to.store.Repair(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// failEvents replays the events in failures, fetches them, and applies their settlements. On return, failures contains
// only the events that could not be fetched.
func (g *groupCopier) failEvents(ctx context.Context, failures map[position]store.Settlement) error {
	positions := make(positionSet)
	for p := range failures {
		positions.add(p)
	}
	if err := g.replayEvents(ctx, positions); err != nil {
		return err
	}
	for p, ranges := range positions {
		if err := g.failInPartition(ctx, p, ranges, failures); err != nil {
			return err
		}
	}
	return nil
}

func (g *groupCopier) failInPartition(ctx context.Context, partition int, ranges []store.Range, failures map[position]store.Settlement) error {
	r := store.FetchRequest{
		Stream: g.to.name, Group: g.group.Name, Consumer: "rheo copy", Partitions: []int{partition}, LeaseDuration: time.Minute, OpenFirst: true,
	}
	for _, each := range ranges {
		r.Max += int(each.To-each.From) + 1
	}
	// Events that we fetch but don't want stay leased until the end, so that later fetches don't return them again.
	var others []store.Settlement
	for isPast := false; r.Max > 0 && !isPast; {
		deliveries, report, err := g.to.store.Fetch(ctx, r)
		var wanted []store.Settlement
		for _, d := range deliveries {
			at := position{d.Partition, d.Sequence}
			if s, ok := failures[at]; ok {
				s.Lease = d.Lease
				wanted = append(wanted, s)
				delete(failures, at)
			} else {
				others = append(others, store.Settlement{Lease: d.Lease, Outcome: store.Release})
				isPast = isPast || d.Sequence > ranges[len(ranges)-1].To
			}
		}
		if err := cmp.Or(err, g.settleLeases(ctx, wanted)); err != nil {
			return err
		}
		r.Max -= len(wanted)
		isPast = isPast || len(deliveries) == 0 && report.Skipped == 0
	}
	return g.settleLeases(ctx, others)
}

func (g *groupCopier) settleLeases(ctx context.Context, all []store.Settlement) error {
	for some := range slices.Chunk(all, store.MaxBatch) {
		each, err := g.to.store.Settle(ctx, store.SettleRequest{Stream: g.to.name, Group: g.group.Name, Settlements: some})
		if err := cmp.Or(err, errors.Join(each...)); err != nil {
			return err
		}
	}
	return nil
}
