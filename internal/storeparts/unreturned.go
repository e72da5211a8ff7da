package storeparts

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A fetch can fail after the database has stored its leases, for example because the reply is lost. No consumer has
// these events. If the leases expired, the events would wait for that, and get a strike as after a crash. So the store
// remembers the failed fetch, and the next fetch of the group first releases its leases.
//
// The database may still be working on the failed fetch then. So a release that finds no lease is repeated with
// exponential backoff: before the 2nd, 4th, 8th fetch and so on.

// lastReleaseFetch is the fetch before which a release is tried for the last time.
const lastReleaseFetch = 512

// UnreturnedLeases has the leases of a group that fetches may have stored, but have not returned. The zero value is
// ready. It is safe for concurrent use.
type UnreturnedLeases struct {
	mu     sync.Mutex
	failed []failedFetch
}

// LeaseFinder lists the leases of a failed fetch. It may list some that were never stored.
type LeaseFinder func(ctx context.Context) ([]store.Lease, error)

// Settler is [rheo.Store.Settle] for one group.
type Settler func(ctx context.Context, settlements []store.Settlement) ([]error, error)

type failedFetch struct {
	find         LeaseFinder
	laterFetches int
}

// Add remembers a failed fetch.
func (u *UnreturnedLeases) Add(find LeaseFinder) { u.keep(failedFetch{find: find}) }

// AddUnsettled remembers the leases that a fetch has failed to settle itself.
func (u *UnreturnedLeases) AddUnsettled(settlements []store.Settlement) {
	leases := make([]store.Lease, len(settlements))
	for i := range settlements {
		leases[i] = settlements[i].Lease
	}
	u.Add(func(context.Context) ([]store.Lease, error) { return leases, nil })
}

func (u *UnreturnedLeases) keep(failed ...failedFetch) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failed = append(u.failed, failed...)
}

// Release must come before each fetch. It returns an error only if it has not reached the store. Do not fetch then, so
// that an outage adds no further failed fetches.
func (u *UnreturnedLeases) Release(ctx context.Context, settle Settler) error {
	u.mu.Lock()
	failed := u.failed
	u.failed = nil
	u.mu.Unlock()
	for i, f := range failed {
		f.laterFetches++
		isPowerOfTwo := f.laterFetches&(f.laterFetches-1) == 0
		if !isPowerOfTwo {
			u.keep(f)
			continue
		}
		wasStored, err := f.release(ctx, settle)
		if err != nil && (ctx.Err() != nil || errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous)) {
			u.keep(failed[i:]...)
			return err
		}
		if !wasStored && f.laterFetches < lastReleaseFetch {
			u.keep(f)
		}
	}
	return nil
}

func (f failedFetch) release(ctx context.Context, settle Settler) (wasStored bool, err error) {
	leases, err := f.find(ctx)
	if err != nil || len(leases) == 0 {
		return false, err
	}
	releases := make([]store.Settlement, len(leases))
	for i, lease := range leases {
		releases[i] = store.Settlement{Lease: lease, Outcome: store.Release}
	}
	results, err := settle(ctx, releases)
	return err == nil && slices.Contains(results, nil), err
}
