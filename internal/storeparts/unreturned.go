package storeparts

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A fetch can fail after the database has stored its leases, for example when the reply is lost. No consumer knows
// about these leases. If they were left to expire, the events would be delayed and suspected of having crashed a
// process. The store therefore remembers the failed fetch, and releases its leases before the group's next fetch.
//
// At that point the database may still be executing the failed fetch. If a release finds no leases, it is retried with
// exponential backoff: before the 2nd, 4th and 8th following fetch, and so on. A store that has a reason to believe
// that the leases have appeared can retry sooner, with ReleaseNow.

const (
	lastReleaseFetch = 512
	// After a fetch fails, ReleaseNow retries its release only during the next recentFetches fetches, because the
	// failed fetch may have stored nothing, and each attempt costs a read.
	recentFetches = 8
)

// UnreturnedLeases tracks the leases that a group's fetches may have stored but did not return. The zero value is ready
// to use, and it is safe for concurrent use.
type UnreturnedLeases struct {
	mu     sync.Mutex
	failed []failedFetch
}

// LeaseFinder lists the leases of a failed fetch. It may include leases that were never stored.
type LeaseFinder func(ctx context.Context) ([]store.Lease, error)

// Settler is [rheo.Store.Settle] for one group.
type Settler func(ctx context.Context, settlements []store.Settlement) ([]error, error)

type failedFetch struct {
	find         LeaseFinder
	laterFetches int
}

// Add remembers a failed fetch.
func (u *UnreturnedLeases) Add(find LeaseFinder) { u.keep(failedFetch{find: find}) }

// AddUnsettled remembers leases that a fetch tried to settle itself, but could not.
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

// Release releases the remembered leases, and must be called before every fetch. It returns an error only if the store
// did not answer. Skip the fetch in that case, so that failed fetches do not pile up during an outage.
func (u *UnreturnedLeases) Release(ctx context.Context, settle Settler) error {
	return u.releaseDue(ctx, settle, func(f *failedFetch) bool {
		f.laterFetches++
		isPowerOfTwo := f.laterFetches&(f.laterFetches-1) == 0
		return isPowerOfTwo
	})
}

// ReleaseNow releases the leases of recently failed fetches without waiting for their backoff. It returns the same
// errors as Release.
func (u *UnreturnedLeases) ReleaseNow(ctx context.Context, settle Settler) error {
	return u.releaseDue(ctx, settle, func(f *failedFetch) bool { return f.laterFetches <= recentFetches })
}

func (u *UnreturnedLeases) releaseDue(ctx context.Context, settle Settler, isDue func(*failedFetch) bool) error {
	u.mu.Lock()
	failed := u.failed
	u.failed = nil
	u.mu.Unlock()
	for i, f := range failed {
		if !isDue(&f) {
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
