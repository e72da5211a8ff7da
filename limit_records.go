package rheo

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

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// All processes of a group share its rates, so the state of each key is a record in the store. This file reads and
// writes these records. There is no lock: a write names the version that was read, and fails if another process has
// written since. The caller then reads and decides again.

// recordsPerCall is how many records one call of the store removes or rewrites.
const recordsPerCall = 1000

// limitRecords reads and writes the states of package rates in the store: one record for each key that has one.
type limitRecords struct {
	client *Client
	keeper store.LimitKeeper // nil if the store is none
	group  store.LimitGroup
}

// newLimitRecords takes the ID of the group that the caller relies on, or "" for the group that has the name now.
func (g *Group) newLimitRecords(id string) limitRecords {
	c := g.stream.client
	keeper, _ := wrapped.As[store.LimitKeeper](c.ownStore)
	return limitRecords{client: c, keeper: keeper, group: store.LimitGroup{Stream: g.stream.name, Group: g.name, GroupID: id}}
}

func (r limitRecords) checkStore() error {
	if r.keeper == nil {
		return fmt.Errorf("%w: the store %T keeps no rates and no pauses of keys; if it wraps another store, give it a method Unwrap() rheo.Store",
			ErrUnsupported, r.client.ownStore)
	}
	return nil
}

// callStore makes one call of the keeper, and tells the observer.
func (r limitRecords) callStore(ctx context.Context, name string, call func(context.Context) error) error {
	if err := r.checkStore(); err != nil {
		return err
	}
	return r.client.observePlain(ctx, observe.Operation{Name: name, Stream: r.group.Stream, Group: r.group.Group}, call)
}

// recordID returns the ID of a key's record. It is stored, so it must never change. The hash is strong, because a customer who could
// choose a key with the ID of another customer could use up that customer's rate.
func recordID(key string) int64 {
	if key == rates.Group {
		return 0
	}
	sum := sha256.Sum256([]byte(key))
	return max(int64(binary.BigEndian.Uint64(sum[:])>>1), 1)
}

func randomVersion() int64 { return 1 + rand.Int64N(math.MaxInt64) }

// keyStates has the states of some keys, as they were at one time of the store's clock.
type keyStates struct {
	states   map[string]rates.State
	versions map[string]int64
	now      int64
}

func (r limitRecords) readRecords(ctx context.Context, request store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	request.LimitGroup = r.group
	err = r.callStore(ctx, "store.read_limits", func(ctx context.Context) error {
		records, now, err = r.keeper.ReadLimits(ctx, request)
		return err
	})
	return records, now, err
}

// swapRecords sorts the swaps, and then reports for each whether it was stored.
func (r limitRecords) swapRecords(ctx context.Context, swaps []store.LimitSwap) (stored []bool, err error) {
	slices.SortFunc(swaps, func(a, b store.LimitSwap) int { return cmp.Compare(a.ID, b.ID) })
	err = r.callStore(ctx, "store.swap_limits", func(ctx context.Context) error {
		stored, err = r.keeper.SwapLimits(ctx, r.group, swaps)
		return err
	})
	return stored, err
}

func encodeState(id int64, state rates.State) store.LimitRecord {
	return store.LimitRecord{ID: id, Version: randomVersion(), Expires: state.Expires(), Value: string(JSON(state))}
}

func decodeState(record *store.LimitRecord) (state rates.State, err error) {
	if err := json.Unmarshal([]byte(record.Value), &state); err != nil {
		return state, fmt.Errorf("%w: cannot decode the record %d among the limits of the group; delete it: %w", ErrRefused, record.ID, err)
	}
	return state, nil
}

// readStates needs at least one key. A key may be in the list several times.
func (r limitRecords) readStates(ctx context.Context, keys []string) (*keyStates, error) {
	byID := make(map[int64]string, len(keys))
	for _, key := range keys {
		byID[recordID(key)] = key
	}
	records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{IDs: slices.Sorted(maps.Keys(byID))})
	if err != nil {
		return nil, err
	}
	found := &keyStates{states: make(map[string]rates.State), versions: make(map[string]int64), now: now.UnixMicro()}
	for i := range records {
		key := byID[records[i].ID]
		found.versions[key] = records[i].Version
		found.states[key], err = decodeState(&records[i])
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// writeStates stores changes of the states that were read, and adds them to these. It returns the keys that another process has changed first.
func (r limitRecords) writeStates(ctx context.Context, read *keyStates, changes map[string]rates.State) (lost []string, err error) {
	if len(changes) == 0 {
		return nil, nil
	}
	byID := make(map[int64]string, len(changes))
	swaps := make([]store.LimitSwap, 0, len(changes))
	for key, state := range changes {
		record := encodeState(recordID(key), state)
		byID[record.ID] = key
		swaps = append(swaps, store.LimitSwap{LimitRecord: record, Replaces: read.versions[key]})
	}
	stored, err := r.swapRecords(ctx, swaps)
	if err != nil {
		return nil, err
	}
	for i := range swaps {
		key := byID[swaps[i].ID]
		if stored[i] {
			read.states[key] = changes[key]
			read.versions[key] = swaps[i].Version
		} else {
			lost = append(lost, key)
		}
	}
	return lost, nil
}

// editStates changes the states of some keys. If another process was faster, it calls edit again for that key.
func (r limitRecords) editStates(ctx context.Context, keys []string, edit func(key string, s *rates.State, now int64)) error {
	for len(keys) > 0 {
		read, err := r.readStates(ctx, keys)
		if err != nil {
			return err
		}
		changes := make(map[string]rates.State)
		for _, key := range keys {
			state := read.states[key]
			edit(key, &state, read.now)
			if state != read.states[key] {
				changes[key] = state
			}
		}
		keys, err = r.writeStates(ctx, read, changes)
		if err != nil {
			return err
		}
	}
	return nil
}

func (r limitRecords) announce(ctx context.Context, a store.Announcement) error {
	return r.callStore(ctx, "store.announce_limits", func(ctx context.Context) error { return r.keeper.AnnounceLimits(ctx, r.group, a) })
}

func (r limitRecords) removeExpired(ctx context.Context, limit int) (removed int, err error) {
	err = r.callStore(ctx, "store.remove_limits", func(ctx context.Context) error {
		removed, err = r.keeper.RemoveLimits(ctx, r.group, limit)
		return err
	})
	return removed, err
}

// removeAllExpired is for a call that ends a limit. If that was the last one, no consumer would remove the records.
func (r limitRecords) removeAllExpired(ctx context.Context) error {
	for {
		removed, err := r.removeExpired(ctx, recordsPerCall)
		if err != nil || removed < recordsPerCall {
			return err
		}
	}
}

// forgetKeyRates removes what RatePerKey has written before the call. Throttles and pauses stay.
//
// A store lists only the records that expire last. A record without its rate expires at once, and leaves that list. Those with a throttle or a
// pause stay in it, so the page grows until it reaches past them.
func (r limitRecords) forgetKeyRates(ctx context.Context) error {
	var began int64
	limit := recordsPerCall
	for {
		if err := r.removeAllExpired(ctx); err != nil {
			return err
		}
		records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{Latest: limit})
		if err != nil {
			return err
		}
		began = cmp.Or(began, now.UnixMicro())
		swaps, err := dropKeyRates(records, began)
		if err != nil {
			return err
		}
		if len(swaps) == 0 && len(records) < limit {
			return nil
		}
		for some := range slices.Chunk(swaps, recordsPerCall) {
			if _, err := r.swapRecords(ctx, some); err != nil {
				return err
			}
		}
		limit = recordsPerCall + 2*(len(records)-len(swaps))
	}
}

// dropKeyRates returns the swaps that remove the rate from the records of keys. It leaves out those that were charged after a time, because
// somebody may have set a rate again.
func dropKeyRates(records []store.LimitRecord, through int64) (swaps []store.LimitSwap, err error) {
	for i := range records {
		record := &records[i]
		state, err := decodeState(record)
		if err != nil {
			return nil, err
		}
		if record.ID == recordID(rates.Group) || state.Count == 0 || state.Start > through {
			continue
		}
		state.Start = 0
		state.Count = 0
		state.IdleAt = 0
		swaps = append(swaps, store.LimitSwap{LimitRecord: encodeState(record.ID, state), Replaces: record.Version})
	}
	return swaps, nil
}

// openKeys undoes [store.Turns].Closed for some keys, or for all.
func (g *Group) openKeys(ctx context.Context, keys []string) error {
	_, err := g.stream.client.store.Repair(ctx, store.RepairRequest{Stream: g.stream.name, Group: g.name, Action: store.OpenKeys, Keys: keys})
	return err
}
