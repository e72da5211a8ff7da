package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// RetainedSince returns the time before which retention has removed events from the log, or the zero time if it has
// removed none. Check it before a [Group.Replay] or [Group.Seek], which can only redeliver events that still exist.
//
// The time is an estimate from the oldest remaining events, because removed events leave no timestamps behind.
func (s *Stream) RetainedSince(ctx context.Context) (time.Time, error) {
	since, err := s.findRetainedSince(ctx)
	return since, s.wrapError("find the oldest events of", err)
}

func (s *Stream) findRetainedSince(ctx context.Context) (time.Time, error) {
	if err := s.checkCall(ctx); err != nil {
		return time.Time{}, err
	}
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return time.Time{}, err
	}
	var starts []time.Time // first timestamp of each trimmed, non-empty partition
	var latest time.Time
	for partition, first := range info.First {
		if first <= 1 {
			continue
		}
		filter := Filter{Where: []Condition{{Field: "partition", Op: "=", Value: partition}}}
		oldest, err := Collect(s.query(ctx, filter, QueryOptions{Limit: 1}))
		if err != nil {
			return time.Time{}, err
		}
		start := time.Now()
		if len(oldest) > 0 {
			start = oldest[0].Timestamp
			starts = append(starts, start)
		}
		latest = timing.Later(latest, start)
	}
	cutoff := time.Now().Add(-info.Config.MaxAge)
	if info.Config.MaxEvents > 0 || info.Config.MaxAge <= 0 || latest.Before(cutoff) {
		return latest, nil
	}
	// If a partition's first event is newer than the cutoff, the partition had no events in between, unless MaxAge used
	// to be shorter and removed them.
	mayHaveBeenShorter := info.LastChange != nil && info.LastChange.Time.After(cutoff)
	switch {
	case !mayHaveBeenShorter:
		return cutoff, nil
	case len(starts) == 0:
		return latest, nil
	}
	return timing.Later(cutoff, slices.MinFunc(starts, time.Time.Compare)), nil
}
