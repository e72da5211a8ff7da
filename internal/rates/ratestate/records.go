// Package ratestate stores the state of a group's rate limits, throttles (waits that handlers request), paused keys and
// concurrency slots. Package rheocopy bypasses this package when it copies the records, and announces their waits
// itself.
package ratestate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// Each scope (one key, or the whole group) has a record containing a [rates.State], such as "no events for acme before
// 9:01". All of the group's processes share these records without locks, by compare-and-swap. Package limiter uses Read
// and Swap to charge events against a rate, while pauses, throttles and refunds use Edit.
//
// The records outlive an upgrade, so neither their IDs nor their JSON may change, except by adding fields.

// Records reads and writes a group's limit records.
type Records struct {
	Keeper store.LimitKeeper
	Group  store.LimitGroup
	// Unsupported is nil if the store supports limit records. Otherwise it is the error that every call returns.
	Unsupported error
}

const groupRecord = 0

// recordID is stored, so its result must never change. The hash is cryptographic because a customer who could find a
// key that collides with another customer's could use up that customer's quota.
func recordID(scope rates.Scope) int64 {
	if scope.IsGroup {
		return groupRecord
	}
	sum := sha256.Sum256([]byte(scope.Key))
	return max(int64(binary.BigEndian.Uint64(sum[:])>>1), 1) // stores reject negative IDs, and 0 is the group's
}

// randomVersion never returns 0, which means "no record". Versions are random because a counter would restart after a
// record was removed, and a stale swap could then succeed.
func randomVersion() int64 { return 1 + rand.Int64N(math.MaxInt64) }

func (r Records) readRecords(ctx context.Context, request store.ReadLimitsRequest) (records []store.LimitRecord, now rates.Time, err error) {
	request.LimitGroup = r.Group
	records, at, err := r.Keeper.ReadLimits(ctx, request)
	return records, rates.TimeOf(at), err
}

// swapRecords sorts swaps in place by ID, as the store requires, and reports which of them succeeded.
func (r Records) swapRecords(ctx context.Context, swaps []store.LimitSwap) (stored []bool, err error) {
	slices.SortFunc(swaps, func(a, b store.LimitSwap) int { return cmp.Compare(a.ID, b.ID) })
	return r.Keeper.SwapLimits(ctx, r.Group, swaps)
}

// roundExpiry rounds a record's expiry up. Stores index the expiry, so a record that is swapped many times per second
// would otherwise add an index entry each time. On PostgreSQL, each such swap also reads all the versions of the record
// that an old snapshot retains.
func roundExpiry(expires rates.Time) rates.Time {
	const step = rates.Time(5 * time.Second / time.Microsecond) // less than the limiter's delay before a sweep
	return (expires + step - 1) / step * step
}

func encodeState(id int64, state rates.State) store.LimitRecord {
	value, _ := json.Marshal(state) // cannot fail: only numbers and strings
	expires := state.Expires()
	if id == groupRecord { // a key's expiry must stay exact, because ReadLongest ranks the keys by it
		expires = roundExpiry(expires)
	}
	return store.LimitRecord{ID: id, Version: randomVersion(), Expires: int64(expires), Value: string(value)}
}

func decodeState(record *store.LimitRecord) (state rates.State, err error) {
	if err := json.Unmarshal([]byte(record.Value), &state); err != nil {
		return state, fmt.Errorf("%w: cannot decode the record %d among the limits of the group; delete it: %w", errkind.ErrRefused, record.ID, err)
	}
	return state, nil
}

// Snapshot is the result of [Records.Read]. It includes the versions that [Records.Swap] compares.
type Snapshot struct {
	rates.Snapshot
	versions map[rates.Scope]int64
}

// Read returns the scopes' states and the store's current time. It needs at least one scope, and allows duplicates.
func (r Records) Read(ctx context.Context, scopes ...rates.Scope) (*Snapshot, error) {
	byID := make(map[int64]rates.Scope, len(scopes))
	for _, scope := range scopes {
		byID[recordID(scope)] = scope
	}
	records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{IDs: slices.Sorted(maps.Keys(byID))})
	if err != nil {
		return nil, err
	}
	found := &Snapshot{Snapshot: rates.Snapshot{States: make(map[rates.Scope]rates.State), Now: now}, versions: make(map[rates.Scope]int64)}
	for i := range records {
		scope := byID[records[i].ID]
		found.versions[scope] = records[i].Version
		found.States[scope], err = decodeState(&records[i])
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// ReadLongest returns the states of up to limit keys, starting with the key that expires last, and the store's current
// time.
func (r Records) ReadLongest(ctx context.Context, limit int) ([]rates.State, rates.Time, error) {
	// Ask for two more, because the group's record and the record of concurrency slots may be among the results.
	records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{Latest: limit + 2})
	if err != nil {
		return nil, now, err
	}
	records = slices.DeleteFunc(records, func(r store.LimitRecord) bool { return r.ID == groupRecord || r.ID == PlacesRecord })
	slices.SortFunc(records, func(a, b store.LimitRecord) int {
		return cmp.Or(cmp.Compare(b.Expires, a.Expires), cmp.Compare(a.Value, b.Value))
	})
	states := make([]rates.State, min(len(records), limit))
	for i := range states {
		states[i], err = decodeState(&records[i])
		if err != nil {
			return nil, now, err
		}
	}
	return states, now, nil
}

// Swap stores new states for scopes that were read, and updates the snapshot for each swap that succeeds. It returns
// the scopes that another process changed first.
func (r Records) Swap(ctx context.Context, read *Snapshot, changes map[rates.Scope]rates.State) (lost []rates.Scope, err error) {
	if len(changes) == 0 {
		return nil, nil
	}
	byID := make(map[int64]rates.Scope, len(changes))
	swaps := make([]store.LimitSwap, 0, len(changes))
	for scope, state := range changes {
		record := encodeState(recordID(scope), state)
		byID[record.ID] = scope
		swaps = append(swaps, store.LimitSwap{LimitRecord: record, Replaces: read.versions[scope]})
	}
	stored, err := r.swapRecords(ctx, swaps)
	if err != nil {
		return nil, err
	}
	for i := range swaps {
		scope := byID[swaps[i].ID]
		if stored[i] {
			read.States[scope] = changes[scope]
			read.versions[scope] = swaps[i].Version
		} else {
			lost = append(lost, scope)
		}
	}
	return lost, nil
}

// Edit applies edit to each scope's state and stores the result. If another process changes a scope first, Edit rereads
// that scope and calls edit again.
func (r Records) Edit(ctx context.Context, edit func(scope rates.Scope, s *rates.State, now rates.Time), scopes ...rates.Scope) error {
	for len(scopes) > 0 {
		read, err := r.Read(ctx, scopes...)
		if err != nil {
			return err
		}
		changes := make(map[rates.Scope]rates.State)
		for _, scope := range scopes {
			state := read.States[scope]
			edit(scope, &state, read.Now)
			if state != read.States[scope] {
				changes[scope] = state
			}
		}
		scopes, err = r.Swap(ctx, read, changes)
		if err != nil {
			return err
		}
	}
	return nil
}
