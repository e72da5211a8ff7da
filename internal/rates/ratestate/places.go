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

// The places of a group's MaxConcurrent have a record of their own. They cannot be in that of the whole group, because
// earlier releases drop the fields that they do not know when they write it. To those releases, the record looks like
// the state of a key that does not wait (TestPlacesLookLikeAKeyWithoutWait).

// PlacesRecord is the ID of the record. It is stored, so it must never change. A key is as unlikely to have this ID as
// that of another key.
const PlacesRecord = 2

// Places has the result of [Records.ReadPlaces], with the version that [Records.SwapPlaces] compares.
type Places struct {
	semaphore.Table
	Now     rates.Time
	version int64
}

// ReadPlaces returns who has the places of the group, and the time of the store.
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

// SwapPlaces stores a table that was read and then changed. It returns false if another process has written since.
func (r Records) SwapPlaces(ctx context.Context, p *Places) (isStored bool, err error) {
	value, _ := json.Marshal(p.Table) // it has only numbers and texts
	expires := max(p.Expires(), p.Now)
	record := store.LimitRecord{ID: PlacesRecord, Version: randomVersion(), Expires: int64(expires), Value: string(value)}
	stored, err := r.swapRecords(ctx, []store.LimitSwap{{LimitRecord: record, Replaces: p.version}})
	if err != nil {
		return false, err
	}
	return stored[0], nil
}
