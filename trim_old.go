package rheo

import (
	"context"
	"math"
	"slices"
	"time"
)

// This file finds the old events, meaning those that exceed MaxAge or MaxEvents, without regard to groups. trim.go
// removes the ones that no group needs.

// findTimeToOld returns how long it will take for an event to expire, assuming no further appends, or 0 if one has
// already expired. Checking this first is cheaper than reading the progress of hundreds of groups.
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

// findOld returns the sequence number of the last expired event in each partition p, but at most until[p].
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

// clockSlack is how far in the future a timestamp may be because of clock skew.
const clockSlack = time.Minute

// findLastAged returns the sequence number up to which the events of each partition p are older than t, but at most
// until[p]. An event with a timestamp in the future counts as old once an old event follows it, because otherwise one
// bad timestamp would block the trimming of all later events.
func (s *Stream) findLastAged(ctx context.Context, info *StreamInfo, t time.Time, until []int64) ([]int64, error) {
	future := time.Now().Add(clockSlack)
	first, err := s.findFirstUpTo(ctx, info, until, timesSince(t))
	if err != nil {
		return nil, err
	}
	aged := slices.Clone(until)
	// doubtful[p] is how far to search partition p again if a future timestamp stopped the first search, or else 0.
	doubtful := make([]int64, len(until))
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

// limitPartitions returns the per-partition cap that brings the stream within MaxEvents, so that only the largest
// partitions lose events.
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
