package rheo

import (
	"cmp"
	"context"
	"math"
	"sort"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Trim removes events that the stream's MaxAge and MaxEvents no longer allow, and returns how many. You rarely need it, because running
// consumers do the same in the background.
//
// It keeps the events that a group has not finished, unless the group is abandoned; see [StreamConfig].AbandonedAfter. [Stream.Info] says which
// group holds events back.
func (s *Stream) Trim(ctx context.Context) (int64, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return 0, s.wrapError("trim", err)
	}
	n, _, err := s.trimOld(ctx, &info, func(time.Duration) {})
	return n, s.wrapError("trim", addDoubt(err, n > 0))
}

// trimOld removes old events in small steps. It calls pause after each step, with the time that the step has taken. Before each step it looks
// again what the groups need, because one of them may have moved back meanwhile. It also returns the result of findTimeToOld.
func (s *Stream) trimOld(ctx context.Context, info *StreamInfo, pause func(time.Duration)) (removed int64, timeToOld time.Duration, err error) {
	const step = 1000
	if !info.Config.hasLimits() {
		return 0, 0, nil
	}
	finished := finishedEvents{through: make([]int64, len(info.Last))} // without old events, Trim still removes copies that no group needs
	timeToOld, err = s.findTimeToOld(ctx, info)
	if err == nil && timeToOld == 0 {
		finished, err = s.findFinished(ctx, info)
	}
	if err != nil {
		return 0, 0, err
	}
	old, err := s.findOld(ctx, info, finished.through)
	for err == nil && ctx.Err() == nil {
		start := time.Now()
		r := store.TrimRequest{Stream: s.name, StreamID: info.ID, Limit: step, Through: make([]int64, len(old))}
		for p := range old {
			r.Through[p] = min(old[p], finished.through[p])
		}
		var n int64
		n, err = s.client.store.Trim(ctx, r)
		removed += n
		if err != nil || n < step {
			return removed, timeToOld, err
		}
		pause(time.Since(start))
		finished, err = s.findFinished(ctx, info)
	}
	return removed, 0, cmp.Or(ctx.Err(), err)
}

func (c *StreamConfig) hasLimits() bool { return c.MaxAge > 0 || c.MaxEvents > 0 }

// findTimeToOld returns for how long the stream will have no old event, unless somebody appends. It returns 0 if it has one now. That costs
// less than to ask hundreds of groups what they need.
func (s *Stream) findTimeToOld(ctx context.Context, info *StreamInfo) (time.Duration, error) {
	if most := info.Config.MaxEvents; most > 0 && info.Events > most {
		return 0, nil
	}
	shortest := time.Duration(math.MaxInt64)
	oldest := storedTime(time.Now().Add(-info.Config.MaxAge))
	for p, first := range info.First {
		if info.Config.MaxAge <= 0 || info.countIn(p) == 0 {
			continue
		}
		young, err := s.findFirstSince(ctx, p, oldest, first)
		if young == nil || young.Timestamp.After(time.Now().Add(clockSlack)) {
			return 0, err
		}
		shortest = min(shortest, young.Timestamp.Sub(oldest))
	}
	return shortest, nil
}

// finishedEvents says which events every group has finished.
type finishedEvents struct {
	through []int64  // the last one of each partition
	heldBy  []string // the group that has not finished the next one; empty if there is none
}

// findFinished ignores abandoned groups.
func (s *Stream) findFinished(ctx context.Context, info *StreamInfo) (finishedEvents, error) {
	groups, err := s.client.store.Groups(ctx, s.name)
	finished := finishedEvents{through: append([]int64(nil), info.Last...), heldBy: make([]string, len(info.Last))}
	for i := range groups {
		if limit := info.Config.AbandonedAfter; limit > 0 && groups[i].Idle > limit {
			continue
		}
		for _, p := range groups[i].Partitions {
			if p.Partition < len(finished.through) && p.Frontier < finished.through[p.Partition] {
				finished.through[p.Partition], finished.heldBy[p.Partition] = p.Frontier, groups[i].Name
			}
		}
	}
	return finished, err
}

// findOld returns the last event of each partition that MaxAge or MaxEvents no longer allows, but no later one than until says.
func (s *Stream) findOld(ctx context.Context, info *StreamInfo, until []int64) ([]int64, error) {
	old := make([]int64, len(info.Last))
	limit := info.limitPartitions()
	oldest := storedTime(time.Now().Add(-info.Config.MaxAge))
	for p, last := range info.Last {
		old[p] = min(last-limit, until[p])
		if info.Config.MaxAge <= 0 || until[p] < info.First[p] {
			continue
		}
		aged, err := s.findLastAged(ctx, p, oldest, until[p])
		if err != nil {
			return nil, err
		}
		old[p] = max(old[p], aged)
	}
	return old, nil
}

// clockSlack is how far a timestamp may be ahead because clocks differ.
const clockSlack = time.Minute

// findLastAged returns the sequence up to which the events of a partition are older than t, but no later one than until. An event from the
// future counts as old once an old event follows it. Otherwise one wrong timestamp would keep all later events.
func (s *Stream) findLastAged(ctx context.Context, partition int, t time.Time, until int64) (int64, error) {
	future := time.Now().Add(clockSlack)
	first, err := s.findFirstSince(ctx, partition, t, until)
	if first == nil {
		return until, err
	}
	if !first.Timestamp.After(future) {
		return first.Sequence - 1, nil
	}
	young, err := s.findOne(ctx, partition, until, false, timestampIs(">=", t), timestampIs("<=", future.UTC()))
	if err != nil {
		return 0, err
	}
	if young != nil {
		until = young.Sequence - 1
	}
	last, err := s.findOne(ctx, partition, until, true, timestampIs("<", t))
	if last == nil {
		return first.Sequence - 1, err
	}
	return max(last.Sequence, first.Sequence-1), nil
}

func timestampIs(op string, t time.Time) store.Predicate {
	return store.Predicate{Field: "timestamp", Op: op, Values: []any{t}}
}

// findFirstSince returns the first event of a partition that is not older than t, or nil. It looks no further than the sequence until.
func (s *Stream) findFirstSince(ctx context.Context, partition int, t time.Time, until int64) (*Event, error) {
	return s.findOne(ctx, partition, until, false, timestampIs(">=", t))
}

// findOne returns the first or the last event of a partition that meets the predicates, or nil. It looks no further than the sequence until.
func (s *Stream) findOne(ctx context.Context, partition int, until int64, isLast bool, where ...store.Predicate) (*Event, error) {
	found, _, err := s.client.store.Query(ctx, store.QueryRequest{
		Stream: s.name,
		Where: append([]store.Predicate{
			{Field: "partition", Op: "=", Values: []any{jsonNumber(partition)}},
			{Field: "sequence", Op: "<=", Values: []any{jsonNumber(int(until))}},
		}, where...),
		Descending: isLast,
		Limit:      1,
	})
	if err != nil || len(found) == 0 {
		return nil, err
	}
	return &found[0], nil
}

// limitPartitions returns how many events each partition may keep, so that the stream has no more than MaxEvents. Only the partitions that
// have the most lose some.
func (i *StreamInfo) limitPartitions() int64 {
	largest := int64(0)
	for p := range i.Last {
		largest = max(largest, i.countIn(p))
	}
	if i.Config.MaxEvents <= 0 || i.Events <= i.Config.MaxEvents {
		return largest
	}
	tooMany := sort.Search(int(largest), func(limit int) bool {
		total := int64(0)
		for p := range i.Last {
			total += min(i.countIn(p), int64(limit))
		}
		return total > i.Config.MaxEvents
	})
	return int64(tooMany) - 1
}

// countIn returns the number of events in a partition.
func (i *StreamInfo) countIn(partition int) int64 { return i.Last[partition] - i.First[partition] + 1 }

// describeOverdue sets Overdue and HeldBy.
func (s *Stream) describeOverdue(ctx context.Context, info *StreamInfo) error {
	if !info.Config.hasLimits() {
		return nil
	}
	finished, err := s.findFinished(ctx, info)
	if err != nil {
		return err
	}
	old, err := s.findOld(ctx, info, info.Last)
	if err != nil {
		return err
	}
	most := int64(0)
	for p := range old {
		held := old[p] - max(finished.through[p], info.First[p]-1)
		if held <= 0 {
			continue
		}
		info.Overdue += held
		if held > most {
			most, info.HeldBy = held, finished.heldBy[p]
		}
	}
	return nil
}
