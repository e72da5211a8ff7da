package ratestate

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/store"
)

// The concurrency slots ("places") of a group's MaxConcurrent are stored in a record of their own.

// PlacesRecord is the ID of the record that stores the concurrency slots. It is stored, so it must never change. A
// key's hash is no more likely to collide with this ID than with another key's hash.
const PlacesRecord = 2

// Places is the result of [Records.ReadPlaces]. It includes the version that [Records.SwapPlaces] compares.
type Places struct {
	semaphore.Table
	Now     rates.Time
	version int64
}

// ReadPlaces returns the table of the group's concurrency slots, and the store's current time.
func (r Records) ReadPlaces(ctx context.Context) (*Places, error) {
	records, now, err := r.readRecords(ctx, store.ReadLimitsRequest{IDs: []int64{PlacesRecord}})
	if err != nil {
		return nil, err
	}
	read := &Places{Now: now}
	if len(records) == 0 {
		return read, nil
	}
	read.version = records[0].Version
	if err := json.Unmarshal([]byte(records[0].Value), &read.Table); err != nil {
		return nil, fmt.Errorf("%w: cannot decode the record %d among the limits of the group; delete it: %w",
			errkind.ErrRefused, PlacesRecord, err)
	}
	return read, nil
}

// SwapPlaces writes back a table that was read and then modified. It returns false if another process has written the
// record in the meantime.
func (r Records) SwapPlaces(ctx context.Context, p *Places) (isStored bool, err error) {
	value, _ := json.Marshal(p.Table) // cannot fail: only numbers and strings
	expires := roundExpiry(max(p.Expires(), p.Now))
	record := store.LimitRecord{ID: PlacesRecord, Version: randomVersion(), Expires: int64(expires), Value: string(value)}
	stored, err := r.swapRecords(ctx, []store.LimitSwap{{LimitRecord: record, Replaces: p.version}})
	if err != nil {
		return false, err
	}
	return stored[0], nil
}
