package delivery_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/ledger"
)

// A call that changes several ledgers may take several writes. It must reach every ledger, and if it fails after one
// of those writes, its error must say so.

func (d *database) readLedger(t *testing.T, partition int) *ledger.Ledger {
	t.Helper()
	l, err := storeparts.DecodeLedger(d.rows[partition].Encoded, d.rows[partition].Cursor, partition)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// refusingSwapper refuses as many swaps of each partition as refusals says.
type refusingSwapper struct {
	swapper
	refusals [partitions]int
}

func (r *refusingSwapper) Swap(ctx context.Context, w *delivery.Write) error {
	for _, c := range w.Changes {
		if r.refusals[c.Partition] > 0 {
			r.refusals[c.Partition]--
			r.rows[c.Partition].Version = storeparts.RandomVersion()
		}
	}
	return r.swapper.Swap(ctx, w)
}

// checkPartialWrite checks the error of a call that has changed the given number of ledgers.
func checkPartialWrite(t *testing.T, err error, changed int) {
	t.Helper()
	isWhole := changed == partitions
	isPartial := changed > 0 && !isWhole
	if (err == nil) != isWhole || errors.Is(err, rheo.ErrAmbiguous) != isPartial {
		t.Errorf("%d ledgers have changed, and the error is %v", changed, err)
	}
}

func TestSettleReachesEachLedgerOrSaysSo(t *testing.T) {
	for _, refusals := range [][partitions]int{{0, 1}, {1, 0}, {1, 1}, {2, 2}, {1, 2}, {1, 3}} {
		for failingCall := range 8 { // 0 is none
			synctest.Test(t, func(t *testing.T) {
				d := newDatabase(rheo.GroupConfig{})
				storage := &refusingSwapper{swapper: swapper{d}}
				p := newProcessOn(d, storage, delivery.Options{})
				d.appendEvents(0, "a")
				d.appendEvents(1, "a")
				deliveries, _ := mustFetch(t, p, 2, 2)
				storage.refusals = refusals
				d.faultAt, d.fault = d.calls+failingCall, faults["fails"]
				err := p.settle(t.Context(), store.Acknowledge, deliveries)
				checkPartialWrite(t, err, int(d.readLedger(t, 0).Frontier()+d.readLedger(t, 1).Frontier()))
			})
		}
	}
}

// manyRows is more waiting rows than one round of a repair reads.
const manyRows = 1100

// newManyRows returns a database in which each partition has manyRows retries, each in a row of its own.
func newManyRows(t *testing.T) *database {
	t.Helper()
	d := newDatabase(rheo.GroupConfig{})
	p := newProcess(d, "locker")
	for partition := range partitions {
		d.appendEvents(partition, strings.Repeat("a", manyRows))
	}
	deliveries, _ := mustFetch(t, p, partitions*manyRows, partitions*manyRows)
	var r store.SettleRequest
	for i, fetched := range deliveries {
		delay := time.Hour + time.Duration(i)*time.Second
		r.Settlements = append(r.Settlements, store.Settlement{Lease: fetched.Lease, Outcome: store.Retry, Delay: delay})
	}
	if _, err := p.Settle(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	for partition := range partitions {
		d.appendEvents(partition, "z")
		deliveries, _ = mustFetch(t, p, 1, 1)
		mustSettle(t, p, store.Acknowledge, deliveries)
		if rows := len(d.waiting[partition].rows); rows != manyRows {
			t.Fatalf("partition %d has %d rows", partition, rows)
		}
	}
	return d
}

func TestRepairTakesEveryRoundInEachPartition(t *testing.T) {
	t.Parallel()
	all := []store.Range{{From: 1, To: manyRows}}
	for _, action := range []store.RepairAction{store.Replay, store.RetryNow, store.GiveUp} {
		p := newProcess(newManyRows(t), "locker")
		n, err := p.Repair(t.Context(), store.RepairRequest{Action: action, Ranges: map[int][]store.Range{0: all, 1: all}})
		if err != nil || n != partitions*manyRows {
			t.Errorf("%s has changed %d events, %v", action, n, err)
		}
	}
}

func TestRepairThatFailsInALaterRoundIsAmbiguous(t *testing.T) {
	t.Parallel()
	d := newManyRows(t)
	d.faultAt, d.fault = d.calls+2, faults["fails"] // each round is one call
	_, err := newProcess(d, "locker").Repair(t.Context(), store.RepairRequest{Action: store.GiveUp})
	if !errors.Is(err, rheo.ErrAmbiguous) || d.dead == 0 {
		t.Errorf("%d events were given up, and the error is %v", d.dead, err)
	}
}
