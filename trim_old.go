package rheo

import (
	"context"
	"math"
	"slices"
	"time"
)

// This file finds the old events: those that MaxAge or MaxEvents no longer allows. It only reads, and knows nothing of
// groups. trim.go removes those of them that no group needs.

// findTimeToOld returns for how long the stream will have no old event, unless somebody appends. It returns 0 if it has one now. That costs
// less than to ask hundreds of groups what they need.
func (s *Stream) findTimeToOld(ctx context.Context, info *StreamInfo) (time.Duration, error) {
	if most := info.Config.MaxEvents; most > 0 && info.Events > most {
		return 0, nil
	}
	shortest := time.Duration(math.MaxInt64)
	if info.Config.MaxAge <= 0 {
		return shortest, nil
	}
	oldest := storedTime(time.Now().Add(-info.Config.MaxAge))
	young, err := s.findFirstUpTo(ctx, info, info.First, timesBetween(oldest, time.Now().Add(clockSlack)))
	if err != nil {
		return 0, err
	}
	for p := range young {
		if info.countIn(p) == 0 {
			continue
		}
		if young[p].Sequence == 0 {
			return 0, nil
		}
		shortest = min(shortest, time.UnixMicro(young[p].Timestamp).Sub(oldest))
	}
	return shortest, nil
}

// findOld returns the last event of each partition that MaxAge or MaxEvents no longer allows, but no later one than until says.
func (s *Stream) findOld(ctx context.Context, info *StreamInfo, until []int64) ([]int64, error) {
	old := make([]int64, len(info.Last))
	limit := info.limitPartitions()
	for p, last := range info.Last {
		old[p] = min(last-limit, until[p])
	}
	if info.Config.MaxAge <= 0 {
		return old, nil
	}
	aged, err := s.findLastAged(ctx, info, storedTime(time.Now().Add(-info.Config.MaxAge)), until)
	if err != nil {
		return nil, err
	}
	for p := range old {
		old[p] = max(old[p], aged[p])
	}
	return old, nil
}

// clockSlack is how far a timestamp may be ahead because clocks differ.
const clockSlack = time.Minute

// findLastAged returns the sequence up to which the events of each partition are older than t, but no later one than until says. An event from the
// future counts as old once an old event follows it. Otherwise one wrong timestamp would keep all later events.
func (s *Stream) findLastAged(ctx context.Context, info *StreamInfo, t time.Time, until []int64) ([]int64, error) {
	future := time.Now().Add(clockSlack)
	first, err := s.findFirstUpTo(ctx, info, until, timesSince(t))
	if err != nil {
		return nil, err
	}
	aged := slices.Clone(until)
	doubtful := make([]int64, len(until)) // like until, but 0 unless an event from the future is in the way
	for p := range first {
		if first[p].Sequence == 0 {
			continue
		}
		aged[p] = first[p].Sequence - 1
		if first[p].Timestamp > future.UnixMicro() {
			doubtful[p] = until[p]
		}
	}
	if slices.Max(doubtful) == 0 {
		return aged, nil
	}
	young, err := s.findFirstUpTo(ctx, info, doubtful, timesBetween(t, future))
	if err != nil {
		return nil, err
	}
	for p := range young {
		if young[p].Sequence > 0 {
			doubtful[p] = young[p].Sequence - 1
		}
	}
	last, err := s.findLastUpTo(ctx, info, doubtful, timesBefore(t))
	if err != nil {
		return nil, err
	}
	for p := range last {
		aged[p] = max(aged[p], last[p].Sequence)
	}
	return aged, nil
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
	// This binary search cannot use sort.Search, because a partition's size may not fit into an int.
	fits, tooMany := int64(0), largest
	for tooMany-fits > 1 {
		limit := fits + (tooMany-fits)/2
		total := int64(0)
		for p := range i.Last {
			total += min(i.countIn(p), limit)
		}
		if total > i.Config.MaxEvents {
			tooMany = limit
		} else {
			fits = limit
		}
	}
	return fits
}
