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

// Like heartbeats, timelines are stored as [store.LimitKeeper] records that belong to no group. Storing them together
// lets one call serve many groups.

const (
	// retention is how long a timeline is kept after its last write. It is long enough for a drain that runs monthly.
	retention = 40 * 24 * time.Hour
	// readsPerCall and writesPerCall limit a store call to a few megabytes.
	readsPerCall  = 2000
	writesPerCall = 200
)

// recordID is stored, so its result must never change.
func recordID(g store.GroupName) int64 {
	sum := sha256.Sum256([]byte(g.Stream + "\x00" + g.Group))
	return int64(binary.BigEndian.Uint64(sum[:]) >> 1)
}

// Set maps groups to their timelines.
type Set map[store.GroupName]*Timeline

// Read returns each group's timeline, and the store's current time. A missing or corrupt timeline is returned as empty.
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

// Find returns a group's timeline, or nil if it is not in the set. If the timeline belongs to an earlier group with the
// same name, Find clears it first.
func (s Set) Find(g store.GroupName, groupID string) *Timeline {
	t := s[g]
	if t != nil && t.GroupID != groupID {
		*t = Timeline{GroupID: groupID, version: t.version}
	}
	return t
}

// Write stores each timeline, unless another process has changed it since it was read. Whenever it creates new
// timelines, it also removes some expired ones, so that the timelines of deleted groups cannot pile up.
func (s Set) Write(ctx context.Context, keeper store.LimitKeeper, now time.Time) error {
	var swaps []store.LimitSwap
	added := 0
	for g, t := range s {
		value, _ := json.Marshal(t) // cannot fail: only numbers, strings and booleans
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
