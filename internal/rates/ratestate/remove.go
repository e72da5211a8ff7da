package ratestate

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// This file removes the records of a consumer group's limits, so that a million event keys leave nothing behind. The store has a record for each
// key that has used its rate limit, or has a throttle (a wait that a handler has asked for) or a pause. A record expires when all three are over,
// and then means the same as no record. Consumers remove expired records from time to time, and so do the calls that end a limit.
// If the group's rate limit per key is removed, ForgetKeyRates also ends records early.
//
// Other processes write records meanwhile. So never delete a record by its ID: let the store pick the expired ones. To end a record
// early, write an expired one over it with compare-and-swap. If another process writes first, the next read finds the record again.

// recordsPerCall is how many records one call of the store removes or rewrites.
const recordsPerCall = 1000

// RemoveExpired removes up to 1,000 records, and reports whether more may be left.
func (r Records) RemoveExpired(ctx context.Context) (hasMore bool, err error) {
	removed, err := r.Keeper.RemoveLimits(ctx, r.Group, recordsPerCall)
	return removed == recordsPerCall, err
}

// RemoveAllExpired is for a call that ends a limit. Consumers remove records regularly only while their group has limits.
func (r Records) RemoveAllExpired(ctx context.Context) error {
	for {
		hasMore, err := r.RemoveExpired(ctx)
		if err != nil || !hasMore {
			return err
		}
	}
}

// ForgetKeyRates removes what the group's rate for each key (RatePerKey) has written before the call. Throttles and pauses stay.
//
// A store cannot page through records: it returns only the n that expire last. So each round clears the rate in those, removes the records that
// have expired as a result, and reads again. Records with a throttle or a pause remain and may be read again, so n grows to reach past them.
func (r Records) ForgetKeyRates(ctx context.Context) error {
	var began rates.Time // the store's time at the first read
	limit := recordsPerCall
	for {
		if err := r.RemoveAllExpired(ctx); err != nil {
			return err
		}
		records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{Latest: limit})
		if err != nil {
			return err
		}
		began = cmp.Or(began, now)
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
		staying := len(records) - len(swaps)
		limit = recordsPerCall + 2*staying // doubling needs few reads to get past many of them
	}
}

// dropKeyRates returns the swaps that remove the rate from the records of keys. It leaves out keys that have used their rate after the time through,
// because somebody may have set a rate again.
func dropKeyRates(records []store.LimitRecord, through rates.Time) (swaps []store.LimitSwap, err error) {
	for i := range records {
		record := &records[i]
		state, err := decodeState(record)
		if err != nil {
			return nil, err
		}
		hasKeyRate := record.ID != groupRecord && state.Count > 0
		if !hasKeyRate || state.Start > through {
			continue
		}
		// These three are the rate's part of the state: the last Count events were admitted at Start, and that expires at IdleAt.
		state.Start = 0
		state.Count = 0
		state.IdleAt = 0
		swaps = append(swaps, store.LimitSwap{LimitRecord: encodeState(record.ID, state), Replaces: record.Version})
	}
	return swaps, nil
}
