// Package ratestate keeps the rates, throttles and pauses of a group in its store. A throttle is a wait that a handler has asked for, and a pause
// one that an operator has. It also keeps the places of MaxConcurrent. Package rheocopy copies the records without
// this package, and announces their waits itself.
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

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// All processes of a group share its limits, so their state is in the store. Each scope, which is one key or the whole group, has a record with a
// [rates.State]: for example, "acme gets no event before 9:01". There is no lock: each write is a compare-and-swap, which fails if another process
// has written since the read.
//
// Package limiter counts events against a rate with Read and Swap. Pauses, throttles and refunds (of counted events that did not begin) use Edit,
// which retries a lost swap.
//
// The ID and the JSON of a record are stored, and earlier releases use them, too. So neither may change, but the JSON may get new fields.

// Records reads and writes the states of package rates in the store: one record for each scope that has a state.
type Records struct {
	Keeper store.LimitKeeper
	Group  store.LimitGroup
	// Unsupported is the error that each call returns if the store keeps no records. Otherwise it is nil.
	Unsupported error
}

// groupRecord is the ID of the record of the whole group.
const groupRecord = 0

// recordID is stored, so it must never change. The hash is strong, because a customer who could choose a key with the ID of another
// customer could use up that customer's rate.
func recordID(scope rates.Scope) int64 {
	if scope.IsGroup {
		return groupRecord
	}
	sum := sha256.Sum256([]byte(scope.Key))
	return max(int64(binary.BigEndian.Uint64(sum[:])>>1), 1) // the store takes no negative IDs, and 0 is the group
}

// randomVersion is never 0, which means "no record". A counter would start again after a record was removed, and a stale swap could then succeed.
func randomVersion() int64 { return 1 + rand.Int64N(math.MaxInt64) }

func (r Records) readRecords(ctx context.Context, request store.ReadLimitsRequest) (records []store.LimitRecord, now rates.Time, err error) {
	request.LimitGroup = r.Group
	records, at, err := r.Keeper.ReadLimits(ctx, request)
	return records, rates.TimeOf(at), err
}

// swapRecords sorts the swaps by ID, as the store requires, and then reports for each whether it was stored.
func (r Records) swapRecords(ctx context.Context, swaps []store.LimitSwap) (stored []bool, err error) {
	slices.SortFunc(swaps, func(a, b store.LimitSwap) int { return cmp.Compare(a.ID, b.ID) })
	return r.Keeper.SwapLimits(ctx, r.Group, swaps)
}

func encodeState(id int64, state rates.State) store.LimitRecord {
	value, _ := json.Marshal(state) // it has only numbers and texts
	return store.LimitRecord{ID: id, Version: randomVersion(), Expires: int64(state.Expires()), Value: string(value)}
}

func decodeState(record *store.LimitRecord) (state rates.State, err error) {
	if err := json.Unmarshal([]byte(record.Value), &state); err != nil {
		return state, fmt.Errorf("%w: cannot decode the record %d among the limits of the group; delete it: %w", errkind.ErrRefused, record.ID, err)
	}
	return state, nil
}

// Snapshot has the result of [Records.Read], with the versions that [Records.Swap] compares.
type Snapshot struct {
	rates.Snapshot
	versions map[rates.Scope]int64
}

// Read returns the states of the scopes, and the time of the store. It needs at least one scope. A scope may be in the list several times.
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

// ReadLongest returns the states of up to limit keys that expire last, the latest first, and the time of the store.
func (r Records) ReadLongest(ctx context.Context, limit int) ([]rates.State, rates.Time, error) {
	records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{Latest: limit + 2}) // two may be of no key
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

// Swap stores changes of the states that were read, and adds them to the snapshot. It returns the scopes that another process has changed first.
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

// Edit changes the states of some scopes. If another process was faster, it calls edit again for that scope.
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
