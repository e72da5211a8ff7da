package ratestate

import (
	"cmp"
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// This file removes a group's limit records, so that a million event keys leave nothing behind. A key's record expires
// once its last charge, throttle and pause have all ended. Consumers remove expired records periodically, as do the
// calls that lift a limit.
//
// Because other processes write records concurrently, never delete a record by its ID; let the store pick the expired
// records. To get rid of a record early, replace it with an expired record by compare-and-swap. If another process wins
// that swap, the next read finds the record again.

const recordsPerCall = 1000

// RemoveExpired removes up to 1,000 expired records, and reports whether more may be left.
func (r Records) RemoveExpired(ctx context.Context) (hasMore bool, err error) {
	removed, err := r.Keeper.RemoveLimits(ctx, r.Group, recordsPerCall)
	return removed == recordsPerCall, err
}

// RemoveAllExpired removes every expired record. Calls that lift a limit need it, because consumers clean up
// periodically only while their group has limits.
func (r Records) RemoveAllExpired(ctx context.Context) error {
	for {
		hasMore, err := r.RemoveExpired(ctx)
		if err != nil || !hasMore {
			return err
		}
	}
}

// ForgetKeyRates removes the charges that were made under the group's RatePerKey before this call. It keeps throttles
// and pauses.
//
// A store cannot page through records; it can only return the n records that expire last. Each round therefore clears
// the charges in those records, removes the records that have expired as a result, and reads again. Records with a
// throttle or pause remain and may be returned again, so n grows to reach past them.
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
		// Doubling gets past many remaining records in few reads.
		limit = recordsPerCall + 2*staying
	}
}

// dropKeyRates returns the swaps that clear the charges in the keys' records. It skips keys that were charged after the
// cutoff, because someone may have set a new rate since then.
func dropKeyRates(records []store.LimitRecord, cutoff rates.Time) (swaps []store.LimitSwap, err error) {
	for i := range records {
		record := &records[i]
		state, err := decodeState(record)
		if err != nil {
			return nil, err
		}
		hasKeyRate := record.ID != groupRecord && state.Count > 0
		if !hasKeyRate || state.Start > cutoff {
			continue
		}
		state.Start = 0
		state.Count = 0
		state.IdleAt = 0
		swaps = append(swaps, store.LimitSwap{LimitRecord: encodeState(record.ID, state), Replaces: record.Version})
	}
	return swaps, nil
}
