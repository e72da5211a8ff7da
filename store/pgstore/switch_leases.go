package pgstore

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Before a layout switch copies a group's progress, it releases all leases, just as their consumers would. A handler's
// transaction then fails immediately instead of waiting for the copy.
//
// However, the handler may keep running until its lease would have expired, and the store no longer counts it. With
// MaxPerKey 2, a key could end up with four handlers. A group with an ordering or concurrency limit therefore stays
// paused until then. Most handlers finish long before their lease expires, so the switch first waits briefly for them,
// which usually avoids the longer pause.

func (c *conversion) endLeases(ctx context.Context, pause *switchPause) error {
	leases, err := c.listLeases(ctx)
	if err != nil {
		return err
	}
	limitsHandlers := c.config.Ordering != rheo.OrderingNone || c.config.MaxPerKey > 0 || c.config.MaxConcurrent > 0
	if limitsHandlers {
		leases, err = c.awaitHandlers(ctx, leases, pause)
	}
	if err != nil || len(leases) == 0 {
		return err
	}
	request := store.SettleRequest{Stream: c.group.stream.name, Group: c.group.name}
	for _, lease := range leases {
		request.Settlements = append(request.Settlements, store.Settlement{Lease: lease, Outcome: store.Release, InTx: true})
	}
	_, err = c.Settle(ctx, request) // the only leases that Settle refuses are those that have already ended
	return err
}

// awaitHandlers waits briefly for the leases to end. It returns those that remain, and extends the pause until they
// expire.
func (c *conversion) awaitHandlers(ctx context.Context, leases []store.Lease, pause *switchPause) (remaining []store.Lease, err error) {
	const longestWait, interval = 5 * time.Second, 50 * time.Millisecond
	deadline := time.Now()
	if c.options.Clock == nil { // a test's clock stands still, so don't wait for it
		deadline = deadline.Add(min(c.measureLeaseTime(leases)/3, longestWait))
	}
	for len(leases) > 0 && time.Now().Before(deadline) {
		if err := sleep(ctx, interval); err != nil {
			return nil, err
		}
		leases, err = c.listLeases(ctx)
		if err != nil {
			return nil, err
		}
	}
	left := c.measureLeaseTime(leases)
	if left == 0 {
		return leases, nil
	}
	return leases, pause.coverHandlers(ctx, time.UnixMicro(c.now).Add(left))
}

// measureLeaseTime returns the time until all leases have expired.
func (c *conversion) measureLeaseTime(leases []store.Lease) (left time.Duration) {
	for i := range leases {
		left = max(left, leases[i].ExpiresAt.Sub(time.UnixMicro(c.now)))
	}
	return left
}

// listLeases returns all of the group's leases, including expired ones. It also refreshes c.config and c.now.
func (c *conversion) listLeases(ctx context.Context) (leases []store.Lease, err error) {
	err = c.sendRead(ctx, func(batch *pgx.Batch) {
		c.queueState(batch)
		batch.Queue(c.sql("rows/leases"), c.group.id).Query(func(rows pgx.Rows) (err error) {
			leases, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (store.Lease, error) {
				var partition int
				var sequence, claim, expires int64
				err := row.Scan(&partition, &sequence, &claim, &expires)
				return buildLease(partition, sequence, uint64(claim), expires), err
			})
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	if err := c.checkLayout(); err != nil {
		return nil, err
	}
	for _, row := range c.ledgers.Rows { // in the row layout, these ledgers are placeholders without leases
		l, err := storekit.DecodeLedger(row.Encoded, row.Cursor, row.Partition)
		if err != nil {
			return nil, err
		}
		for run := range l.All() {
			for sequence := run.From; run.State == ledger.Leased && sequence <= run.To; sequence++ {
				leases = append(leases, buildLease(row.Partition, sequence, run.Claim, run.At))
			}
		}
	}
	return leases, nil
}

// buildLease is the inverse of [storekit.ParseLease].
func buildLease(partition int, sequence int64, claim uint64, expires int64) store.Lease {
	receipt := fmt.Sprintf("%d-%d", partition, sequence)
	return store.Lease{
		ID: fmt.Sprintf("%016x-%s", claim, receipt), Receipt: receipt,
		Partition: partition, Sequence: sequence, ExpiresAt: time.UnixMicro(expires),
	}
}
