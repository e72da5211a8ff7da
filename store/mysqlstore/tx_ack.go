package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
)

// This file acknowledges events in the user's transaction. If their leases have rows (lease_rows.go), one statement
// updates those rows. Otherwise it locks and changes the ledger, the row with the group's progress in the partition,
// which works for any lease but blocks other consumers.

// errNeedsLedger means that the lease rows can't decide a request, and were left unchanged.
var errNeedsLedger = errors.New("the acknowledgement needs the ledger")

// Settle implements [rheo.Store].
func (t *txStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Outcome != store.Acknowledge }) {
		return nil, fmt.Errorf("%w: a transaction can only acknowledge events", rheo.ErrUnsupported)
	}
	if err := t.checkOpen(ctx); err != nil {
		return nil, err
	}
	g, err := t.findGroup(ctx, r.Stream, r.Group, false, t.readGroupInTx)
	if err != nil {
		return nil, err
	}
	g.forecast.noteAckInTx()
	ack := newTxAck(g, t.tx, r.Settlements)
	results, err := ack.updateRows(ctx)
	if !errors.Is(err, errNeedsLedger) {
		return results, err
	}
	find := func(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
		g, err := t.findGroup(ctx, stream, name, fresh, t.readGroupInTx)
		if err != nil {
			return nil, err
		}
		return g.delivery.With(&txStorage{&groupStorage{eventSource{g.stream, t.tx}, g}, g, t.tx, ack.earlier}), nil
	}
	return delivery.New(find).Settle(ctx, r)
}

type txAck struct {
	group   *group
	tx      *session
	state   int64      // a random value that marks rows as acknowledged by this call
	items   []ackItem  // sorted by ID
	earlier []leaseRow // events outside this call that must already be finished, sorted by ID
	hasRows bool       // every lease has a lease row
}

type ackItem struct {
	leaseRow
	index int   // in the request
	after int64 // the row ID of the event that must be finished first, or 0
}

func newTxAck(g *group, tx *session, settlements []store.Settlement) *txAck {
	a := &txAck{group: g, tx: tx, state: storeparts.RandomVersion(), hasRows: len(settlements) > 0}
	isListed := make(map[int64]bool, len(settlements))
	for i := range settlements {
		partition, ref, err := storeparts.ParseLease(&settlements[i].Lease, g.stream.partitions)
		if err != nil || !isMarked(ref.Claim) {
			a.hasRows = false
			continue
		}
		item := ackItem{leaseRow: leaseRow{id: leaseRowID(partition, ref.Sequence), claim: int64(ref.Claim)}, index: i}
		if settlements[i].After != 0 {
			item.after = leaseRowID(partition, settlements[i].After)
		}
		a.items = append(a.items, item)
		isListed[item.id] = true
	}
	slices.SortStableFunc(a.items, func(x, y ackItem) int { return compareIDs(x.leaseRow, y.leaseRow) })
	for _, item := range a.items {
		if item.after != 0 && !isListed[item.after] {
			a.earlier = append(a.earlier, leaseRow{id: item.after, claim: item.claim})
		}
	}
	slices.SortFunc(a.earlier, compareIDs)
	return a
}

// updateRows returns a result for each event, or errNeedsLedger.
func (a *txAck) updateRows(ctx context.Context) ([]error, error) {
	if !a.hasRows {
		return nil, errNeedsLedger
	}
	if err := a.checkEarlier(ctx); err != nil {
		return nil, err
	}
	updated, err := a.sendUpdate(ctx)
	if err != nil {
		return nil, err
	}
	if updated != int64(len(a.items)) {
		return a.explainRefusals(ctx)
	}
	return make([]error, len(a.items)), nil
}

func (a *txAck) sendUpdate(ctx context.Context) (updated int64, err error) {
	if len(a.items) == 1 { // avoid the join, which needs temporary tables
		return a.tx.exec(ctx, "acknowledge-one", -a.group.id, a.items[0].id, a.items[0].claim, a.state)
	}
	m := a.tx.store
	given := make([]clause, len(a.items))
	for i, item := range a.items {
		given[i] = m.newStatement("id-and-claim", item.id, item.claim)
	}
	return a.tx.exec(ctx, "acknowledge-many", m.newStatement("given-lease-rows", -a.group.id, uniteRows(given)), a.state)
}

// checkEarlier returns errNeedsLedger unless the transaction can see that all earlier events are finished. Its snapshot
// may be old, so only the locked ledger can prove that an event is still open.
func (a *txAck) checkEarlier(ctx context.Context) error {
	if len(a.earlier) == 0 {
		return nil
	}
	partitions := make([]int, len(a.earlier))
	for i, r := range a.earlier {
		partitions[i] = r.partition()
	}
	type ledgerOrLease struct {
		ledger delivery.Row
		lease  leaseRow
	}
	found, err := queryRows(ctx, a.tx, func(rows *sql.Rows, r *ledgerOrLease) error {
		return rows.Scan(&r.ledger.Partition, &r.ledger.Cursor, &r.ledger.Encoded, &r.lease.id, &r.lease.claim, &r.lease.state)
	}, "ledgers-and-lease-rows", a.group.id, newTable("part", slices.Compact(partitions)), a.group.givenLeaseRows(a.tx.store, a.earlier))
	if err != nil {
		return err
	}
	isFinished := make(map[int64]bool)
	for i := range found {
		r := &found[i]
		if r.lease.isAcknowledged() {
			isFinished[r.lease.id] = true
		}
		if r.ledger.Encoded == nil {
			continue
		}
		l, err := storeparts.DecodeLedger(r.ledger.Encoded, r.ledger.Cursor, r.ledger.Partition)
		if err != nil {
			return err
		}
		for _, e := range a.earlier {
			sequence := e.ref().Sequence
			if e.partition() == r.ledger.Partition && sequence <= l.Cursor() && !l.IsOpen(sequence) {
				isFinished[e.id] = true
			}
		}
	}
	if slices.ContainsFunc(a.earlier, func(e leaseRow) bool { return !isFinished[e.id] }) {
		return errNeedsLedger
	}
	return nil
}

// explainRefusals works out each event's result after the update has skipped some rows. It undoes the update for events
// that had to come after a refused one.
func (a *txAck) explainRefusals(ctx context.Context) ([]error, error) {
	wanted := make([]leaseRow, len(a.items))
	for i, item := range a.items {
		wanted[i] = item.leaseRow
	}
	rows, err := a.group.waitForRows(ctx, a.tx, wanted)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(rows, func(r leaseRow) bool { return r.state == rowAbandoned }) {
		updated := slices.DeleteFunc(rows, func(r leaseRow) bool { return r.state != a.state })
		if err := a.reopenRows(ctx, updated); err != nil {
			return nil, err
		}
		return nil, errNeedsLedger
	}
	stored := make(map[int64]leaseRow, len(rows))
	for _, r := range rows {
		stored[r.id] = r
	}
	results := make([]error, len(a.items))
	isAccepted := make(map[int64]bool)
	isRefused := make(map[int64]bool)
	var early []leaseRow
	for _, item := range a.items {
		row := stored[item.id]
		switch {
		// The update skips an open row with the right fencing token only if the transaction has already ended.
		case row.claim == item.claim && row.state == rowOpen:
			return nil, storeparts.ErrMySQLTxEnded
		case row.claim == item.claim && row.state == rowGivenUp:
			results[item.index] = storeparts.ErrGivenUp
		case row.claim != item.claim || row.state != a.state || isAccepted[item.id]:
			results[item.index] = storeparts.ErrLeaseLost
		case isRefused[item.after]:
			results[item.index] = storeparts.ErrEarlierOpen
			early = append(early, row)
		default:
			isAccepted[item.id] = true
		}
		isRefused[item.id] = !isAccepted[item.id]
	}
	return results, a.reopenRows(ctx, early)
}

func (a *txAck) reopenRows(ctx context.Context, rows []leaseRow) error {
	_, err := a.tx.runSteps(ctx, a.group.listStateChanges(a.tx.store, rows, rowOpen))
	return err
}

// txStorage is a [delivery.Locker] in the user's transaction, which keeps the ledgers locked until it ends.
type txStorage struct {
	delivery.Storage
	group   *group
	tx      *session
	earlier []leaseRow // see txAck.earlier
}

// Lock implements [delivery.Locker].
func (s *txStorage) Lock(ctx context.Context, q *delivery.Query, plan delivery.Plan) error {
	locked, err := s.group.lockLedgers(ctx, s.tx, txQueue, q)
	if err != nil {
		return err
	}
	earlier, err := s.group.waitForRows(ctx, s.tx, s.earlier)
	if err != nil {
		return err
	}
	addNotes(locked.Rows, earlier)
	w, err := s.group.planWithNotes(ctx, s.tx, q, locked, plan, s.group.waitForRows)
	if err != nil {
		return err
	}
	return s.group.writeLocked(ctx, s.tx, oneByOne, w)
}
