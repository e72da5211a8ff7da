package timeline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Timelines are records of a [store.LimitKeeper] that belong to no group, like heartbeats. Among a group's own records,
// earlier releases would take one for the state of a key. And this way, one call serves many groups.

const (
	// retention is how long a timeline outlasts its last write. It is enough for a monthly drain.
	retention = 40 * 24 * time.Hour
	// readsPerCall and writesPerCall keep a call at a few megabytes.
	readsPerCall  = 2000
	writesPerCall = 200
)

// recordID is stored, so it must never change.
func recordID(g store.GroupName) int64 {
	sum := sha256.Sum256([]byte(g.Stream + "\x00" + g.Group))
	return int64(binary.BigEndian.Uint64(sum[:]) >> 1)
}

// Set has the timelines of some groups.
type Set map[store.GroupName]*Timeline

// Read returns a timeline for each group, and the time of the store. One that is missing or damaged is empty.
func Read(ctx context.Context, keeper store.LimitKeeper, groups []store.GroupName) (set Set, now time.Time, err error) {
	set = make(Set, len(groups))
	byID := make(map[int64]*Timeline, len(groups))
	for _, g := range groups {
		set[g] = new(Timeline)
		byID[recordID(g)] = set[g]
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(byID)), readsPerCall) {
		var records []store.LimitRecord
		records, now, err = keeper.ReadLimits(ctx, store.ReadLimitsRequest{IDs: ids})
		if err != nil {
			return nil, now, err
		}
		for _, r := range records {
			t := byID[r.ID]
			if json.Unmarshal([]byte(r.Value), t) != nil {
				*t = Timeline{}
			}
			t.version = r.Version
		}
	}
	return set, now, nil
}

// Find returns the timeline of a group, or nil if it was not read. It empties that of an earlier group with the name.
func (s Set) Find(g store.GroupName, groupID string) *Timeline {
	t := s[g]
	if t != nil && t.GroupID != groupID {
		*t = Timeline{GroupID: groupID, version: t.version}
	}
	return t
}

// Write stores each timeline unless another process was faster. For each new one, it removes some that have expired,
// so that those of deleted groups cannot pile up.
func (s Set) Write(ctx context.Context, keeper store.LimitKeeper, now time.Time) error {
	var swaps []store.LimitSwap
	added := 0
	for g, t := range s {
		value, _ := json.Marshal(t) // it has only numbers and texts
		record := store.LimitRecord{
			ID: recordID(g), Version: 1 + rand.Int64N(math.MaxInt64), Expires: now.Add(retention).UnixMicro(), Value: string(value),
		}
		swaps = append(swaps, store.LimitSwap{LimitRecord: record, Replaces: t.version})
		if t.version == 0 {
			added++
		}
	}
	slices.SortFunc(swaps, func(a, b store.LimitSwap) int { return cmp.Compare(a.ID, b.ID) })
	for some := range slices.Chunk(swaps, writesPerCall) {
		if _, err := keeper.SwapLimits(ctx, store.LimitGroup{}, some); err != nil {
			return err
		}
	}
	if added == 0 {
		return nil
	}
	_, err := keeper.RemoveLimits(ctx, store.LimitGroup{}, added+writesPerCall)
	return err
}
