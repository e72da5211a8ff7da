package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file routes a consumer group's calls to the code for its layout, the format in which it stores its progress.
//
//   - Rows, one per unfinished event: the logic is in sql/functions/rows, and the rows_*.go files only pass requests to
//     it. See docs/design/postgres.md.
//   - Ledgers, one encoded value per partition: the ledger_*.go files. Groups created by earlier releases use ledgers
//     until an operator switches them (switch.go).
//
// A process caches the layout, but a switch can happen at any time, so every call that depends on the layout should go
// through withProgress. The exceptions are txStore.Settle and commitStatements, which run in the user's transaction and
// can't be retried, and SetOrdering, which has nothing to do for rows.
//
// In the row layout, a few costs grow with a group's leases. A fetch skips one row for each busy key that has events
// queued. It scans the expired leases for a suspect, which no index singles out, and with OrderingPartition it scans an
// expired batch for its first event. Group.Info scans all leases, as does a cleanup once per LeaseDuration.
//
// Beside an old snapshot, four situations cost up to one page for each dead row that they step over:
//
//   - A retry or a renewal steps over the event's earlier ones, because they share a primary key.
//   - Until a slow event's lease is first renewed, each fetch steps over the events that were fetched after it.
//   - A fetch for a suspect steps over earlier suspects, because their index has no low-water mark.
//   - When the circuit breaker or RetryNow makes events due early, retries step over the old rows until the original
//     due times have passed.

// errSwitched means that a group is gone or no longer has the cached layout. The call changed nothing.
var errSwitched = fmt.Errorf("%w: the group is being switched between ledgers and rows; try again", rheo.ErrUnavailable)

// codeInRows is the SQLSTATE that the trigger guard_stand_in raises for a ledger write to a group that uses rows.
const codeInRows = "P0R01"

// withProgress calls inRows or onLedgers, depending on the group's layout. If the error shows that the cached group is
// outdated, it looks the group up again and retries, unless the call may have taken effect.
func withProgress[T any](
	ctx context.Context, p *pgStore, stream, name string, inRows func(*rowsGroup) (T, error), onLedgers func() (T, error),
) (result T, err error) {
	const maxTries = 3
	for range maxTries {
		var g *group
		g, err = p.findGroup(ctx, stream, name)
		if err != nil {
			return result, err
		}
		if g.rows != nil {
			result, err = inRows(g.rows)
		} else {
			result, err = onLedgers()
		}
		if !g.isOutdatedBy(err) || errors.Is(err, rheo.ErrAmbiguous) {
			return result, err
		}
		p.streams.CompareAndDelete(stream, g.stream) // also invalidates the stream's cached groups
	}
	return result, err
}

func (g *group) isOutdatedBy(err error) bool {
	// For groups in ledgers, package delivery repeats the lookup itself.
	mayBeCreatedAgain := g.rows != nil && errors.Is(err, rheo.ErrNotFound)
	return isSwitched(err) || mayBeCreatedAgain
}

// isSwitched reports whether a call failed because the group doesn't have the layout that the call assumed.
func isSwitched(err error) bool {
	return errors.Is(err, errSwitched) || hasCode(err, codeInRows)
}

// changeProgress is withProgress for a call without a result.
func (p *pgStore) changeProgress(ctx context.Context, stream, name string, inRows func(*rowsGroup) error, onLedgers func() error) error {
	_, err := withProgress(ctx, p, stream, name,
		func(g *rowsGroup) (struct{}, error) { return struct{}{}, inRows(g) },
		func() (struct{}, error) { return struct{}{}, onLedgers() })
	return err
}

// Fetch implements [rheo.Store].
func (p *pgStore) Fetch(ctx context.Context, r store.FetchRequest) (deliveries []*rheo.Delivery, report store.FetchReport, err error) {
	var outcome fetchOutcome
	end := p.watchFetch(&r)
	err = p.changeProgress(ctx, r.Stream, r.Group, func(g *rowsGroup) (err error) {
		deliveries, report, err = g.fetch(ctx, r, &outcome)
		return err
	}, func() (err error) {
		p.logDueSwitch(ctx)
		deliveries, report, err = p.ledgers.Fetch(ctx, r)
		outcome = fetchOutcome{}
		if len(deliveries) >= r.Max { // a ledger doesn't report how many events are left
			outcome.left = r.Max
		}
		return err
	})
	outcome.leased = len(deliveries)
	end(outcome, &report, err)
	return deliveries, report, err
}

// Renew implements [rheo.Store].
func (p *pgStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	return withProgress(ctx, p, r.Stream, r.Group,
		func(g *rowsGroup) ([]error, error) { return g.renew(ctx, r) },
		func() ([]error, error) { return p.ledgers.Renew(ctx, r) })
}

// Settle implements [rheo.Store].
func (p *pgStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	return withProgress(ctx, p, r.Stream, r.Group,
		func(g *rowsGroup) ([]error, error) { return g.settle(ctx, r.Settlements) },
		func() ([]error, error) { return p.ledgers.Settle(ctx, r) })
}

// FinishTx implements [store.TxFinisher]. In the row layout, the commit has already finished the events.
func (p *pgStore) FinishTx(ctx context.Context, stream, name string, leases []store.Lease) error {
	return p.changeProgress(ctx, stream, name,
		func(*rowsGroup) error { return nil },
		func() error { return p.ledgers.FinishTx(ctx, stream, name, leases) })
}

// Pending implements [rheo.Store].
func (p *pgStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	return withProgress(ctx, p, r.Stream, r.Group,
		func(g *rowsGroup) ([]store.PendingEvent, error) { return g.listPending(ctx, r) },
		func() ([]store.PendingEvent, error) { return p.ledgers.Pending(ctx, r) })
}

// Repair implements [rheo.Store].
func (p *pgStore) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	return withProgress(ctx, p, r.Stream, r.Group,
		func(g *rowsGroup) (int64, error) { return g.repair(ctx, r) },
		func() (int64, error) { return p.ledgers.Repair(ctx, r) })
}

// Seek implements [rheo.Store].
func (p *pgStore) Seek(ctx context.Context, stream, name string, after []int64) error {
	return p.changeProgress(ctx, stream, name,
		func(g *rowsGroup) error { return g.seek(ctx, after) },
		func() error { return p.seekLedgers(ctx, stream, name, after) })
}

// queueCheck sets *hasNoCursor if the group is gone or has been switched to ledgers.
func (g *rowsGroup) queueCheck(batch *pgx.Batch, hasNoCursor *bool) {
	batch.Queue(g.sql("rows/check"), g.group.id).QueryRow(func(row pgx.Row) error { return row.Scan(hasNoCursor) })
}
