package mysqlstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// AckTx locks a lease's row (lease_rows.go). If the connection is lost before the commit, the server can keep that lock
// for hours. A settlement that waited for it while holding the group's ledger would stall the whole partition, so it
// skips such a lease. The lease then expires, and fetches extend it until the transaction ends (prepareExpired).

// rowLocker locks the lease rows with the IDs in wanted, and returns their current values.
type rowLocker func(ctx context.Context, tx *session, wanted []leaseRow) ([]leaseRow, error)

type lockedRowsError struct{ rows []leaseRow }

func (e *lockedRowsError) Error() string { return "an open transaction has locked a lease; try again" }

func (e *lockedRowsError) Unwrap() error { return rheo.ErrUnavailable }

func (e *lockedRowsError) hasLease(lease *store.Lease) bool {
	_, found := slices.BinarySearchFunc(e.rows, leaseRow{id: leaseRowID(lease.Partition, lease.Sequence)}, compareIDs)
	return found
}

// waitForRows is the blocking rowLocker, for repairs and users' transactions.
func (g *group) waitForRows(ctx context.Context, tx *session, wanted []leaseRow) ([]leaseRow, error) {
	return g.lockLeaseRows(ctx, tx, "lock-lease-rows", wanted)
}

// tryLockRows is a rowLocker that returns a lockedRowsError instead of waiting.
func (g *group) tryLockRows(ctx context.Context, tx *session, wanted []leaseRow) ([]leaseRow, error) {
	free, locked, err := g.lockFreeRows(ctx, tx, wanted)
	if len(locked) > 0 {
		return nil, &lockedRowsError{locked}
	}
	return free, err
}

// lockFreeRows locks the wanted rows, skipping those that another transaction has locked. Both results are sorted by
// ID.
func (g *group) lockFreeRows(ctx context.Context, tx *session, wanted []leaseRow) (free, locked []leaseRow, err error) {
	existing, err := g.readLeaseRows(ctx, tx, wanted)
	if err != nil {
		return nil, nil, err
	}
	free, err = g.lockLeaseRows(ctx, tx, "lock-free-lease-rows", existing)
	if err != nil {
		return nil, nil, err
	}
	slices.SortFunc(existing, compareIDs)
	slices.SortFunc(free, compareIDs)
	return free, subtractLeases(existing, free), nil
}

// planWithoutWaiting fails instead of waiting for a locked lease row, so that fetches and settlements never block.
func (g *group) planWithoutWaiting(ctx context.Context, tx *session, q *delivery.Query, s delivery.Snapshot, plan delivery.Plan) (*delivery.Write, error) {
	return g.planWithNotes(ctx, tx, q, s, plan, g.tryLockRows)
}

// settleUnlocked settles every lease whose row isn't locked by an open transaction. It retries a few times, holding no
// locks in between, because a failed handler's rollback may reach the server just after the settlement.
func (m *mysqlStore) settleUnlocked(ctx context.Context, r store.SettleRequest) ([]error, error) {
	const longestDelay = 160 * time.Millisecond
	for delay := 10 * time.Millisecond; ; delay *= 4 {
		results, err := m.Engine.Settle(ctx, r)
		var locked *lockedRowsError
		if !errors.As(err, &locked) || errors.Is(err, rheo.ErrAmbiguous) {
			return results, err
		}
		if delay > longestDelay {
			return m.settleOthers(ctx, r, locked)
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return nil, storeError(ctx, ctx.Err(), reading)
		}
	}
}

func (m *mysqlStore) settleOthers(ctx context.Context, r store.SettleRequest, locked *lockedRowsError) ([]error, error) {
	all := r.Settlements
	r.Settlements = slices.DeleteFunc(slices.Clone(all), func(s store.Settlement) bool { return locked.hasLease(&s.Lease) })
	results, err := m.Engine.Settle(ctx, r)
	if err != nil {
		return nil, err
	}
	for i := range all {
		if locked.hasLease(&all[i].Lease) {
			results = slices.Insert(results, i, storeparts.ErrLeaseLocked)
		}
	}
	return results, nil
}
