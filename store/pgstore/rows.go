package pgstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file routes the calls for a consumer group to the code for its layout.
//
//   - Rows: the functions in sql/functions/rows change them, and the files rows_*.go only pass requests to them.
//     docs/design/postgres.md explains the design.
//   - Ledgers: the files ledger_*.go. Groups of earlier releases have them until an operator switches them (switch.go).
//
// A process caches the layout, and a switch can come at any time. So a new call that depends on the layout should go through withProgress.
// Calls in your transaction cannot be repeated, so txStore.Settle and commitStatements choose the layout themselves.

// errSwitched means that a group no longer keeps its progress as this process remembers, or is gone. Nothing was changed.
var errSwitched = fmt.Errorf("%w: the group is being switched between ledgers and rows; try again", rheo.ErrUnavailable)

// codeInRows is the SQLSTATE with which the trigger guard_stand_in refuses a write to the ledger of a group in rows.
const codeInRows = "P0R01"

// withProgress calls inRows or onLedgers, depending on the group's layout. If the error shows that the cached group is outdated, it looks the
// group up again and retries, unless the call may have had an effect.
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
		p.streams.CompareAndDelete(stream, g.stream) // findGroup then ignores its cached groups, too
	}
	return result, err
}

// isOutdatedBy reports whether the error of a call shows that the group is no longer as this process remembers it.
func (g *group) isOutdatedBy(err error) bool {
	isSwitched := errors.Is(err, errSwitched) || hasCode(err, codeInRows)
	mayBeCreatedAgain := g.rows != nil && errors.Is(err, rheo.ErrNotFound) // for ledgers, package delivery looks again itself
	return isSwitched || mayBeCreatedAgain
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
		p.logDueSwitch(ctx) // may advise the operator to switch to rows
		deliveries, report, err = p.ledgers.Fetch(ctx, r)
		outcome = fetchOutcome{}
		if len(deliveries) >= r.Max { // a ledger does not say how many are left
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

// FinishTx implements [store.TxFinisher]. In rows, the commit has finished the events already.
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

// queueCheck queues a statement that finds out whether the group still has its rows.
func (g *rowsGroup) queueCheck(batch *pgx.Batch, hasNoCursor *bool) {
	batch.Queue(g.sql("rows/check"), g.group.id).QueryRow(func(row pgx.Row) error { return row.Scan(hasNoCursor) })
}
