package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// fetchLocked fetches from partitions that other processes use at the same time. It locks ledgers that no other process has
// locked. If there are none, it waits for one.
func (f *fetchCall) fetchLocked(ctx context.Context, partitions []int) ([]*rheo.Delivery, error) {
	const maxLocked = 8 // other processes skip the ledgers that this one has locked
	for len(partitions) > 0 {
		deliveries, rows, err := f.fetchUnderLock(ctx, partitions, "fetch_unlocked", false, maxLocked)
		if err == nil && len(rows) == 0 {
			deliveries, rows, err = f.fetchUnderLock(ctx, partitions, "fetch_wait", false)
		}
		if err != nil || f.hasResult(deliveries) || len(rows) == 0 {
			return deliveries, err
		}
		partitions = withoutRows(partitions, rows)
	}
	return nil, nil
}

// fetchExpired fetches from a partition in which leases have ended without an answer.
func (f *fetchCall) fetchExpired(ctx context.Context, partition int) ([]*rheo.Delivery, error) {
	partitions := []int{partition}
	deliveries, _, err := f.fetchUnderLock(ctx, partitions, "fetch_wait", true)
	return deliveries, err
}

// fetchUnderLock fetches from the ledgers that the statement selects and locks. It returns their rows, too. If takes is false, it leaves
// out ledgers with leases that have ended without an answer.
func (f *fetchCall) fetchUnderLock(
	ctx context.Context, partitions []int, statement string, takes bool, arguments ...any,
) (deliveries []*rheo.Delivery, rows []ledgerRow, err error) {
	g := f.group
	var start fetchStart
	var fetch *storekit.Fetch
	var acked []ackedEvent
	var updates []*ledgerUpdate
	var unknown *keyQuery
	var all []claimed
	err = f.pool.runTransaction(ctx, func(batch *pgx.Batch) {
		var pending bool // findDue has just taken care of them
		f.queueDue(batch, statement, partitions, arguments...).Query(readLedgerRows(&rows))
		f.queueStart(batch, &start, &pending)
		if takes {
			f.queueTake(batch, g, partitions, &acked)
		}
	}, func(batch *pgx.Batch) (err error) {
		if start.pause.IsActive(start.now) {
			rows = nil
		}
		fetch = storekit.NewFetch(f.request, g.plan, start.now)
		isLeftOut := func(l *ledger.Ledger) bool { return !takes && l.HasExpired(start.now.UnixMicro()) }
		if updates, err = newUpdates(rows, acked, isLeftOut); err != nil {
			return err
		}
		unknown = f.findUnknownKeys(fetch, updates)
		f.queueKeys(batch, unknown)
		return nil
	}, func(batch *pgx.Batch) error {
		g.learnFrom(unknown)
		all = nil
		for _, u := range updates {
			if all = f.claimEvents(all, fetch, u); fetch.Done() {
				break
			}
		}
		if len(all) == 0 {
			return nil
		}
		batch.Queue(f.sql("settings"), canFlushLater(all))
		for i := range all {
			f.queueUpdate(batch, "ledger_update", g, all[i].ledgerUpdate)
			f.queueEvents(batch, &all[i])
		}
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	for i := range all {
		// Do not wait here: the call that uses the cached ledger may wait for the rows that were locked above.
		if c := g.ledgers[all[i].partition]; c.mutex.TryLock() {
			f.cacheLedger(g, all[i].ledgerUpdate)
			c.mutex.Unlock()
		}
	}
	return f.newDeliveries(fetch, all), rows, nil
}

// newUpdates returns updates of the ledgers in the rows.
func newUpdates(rows []ledgerRow, acked []ackedEvent, isLeftOut func(*ledger.Ledger) bool) (updates []*ledgerUpdate, err error) {
	for i := range rows {
		u, err := rows[i].newUpdate()
		if err != nil {
			return nil, err
		}
		if !isLeftOut(u.ledger) {
			u.finishAcked(acked)
			updates = append(updates, u)
		}
	}
	return updates, nil
}
