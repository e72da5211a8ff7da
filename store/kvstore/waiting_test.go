package kvstore_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/kvstore"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storetest"
)

// Erase doesn't visit the waiting rows that a seek has abandoned, so the next trim must remove their error messages.
func TestSeekLeavesNoRowsInAnyPartition(t *testing.T) {
	t.Parallel()
	const retries = ledger.FewDelayed + 2
	ctx := t.Context()
	db := newDB(storetest.NewClock())
	s := kvstore.New(db, nil)
	orders, err := rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 2})
	expectError(t, err, nil)
	billing, err := orders.EnsureGroup(ctx, "billing", nil)
	expectError(t, err, nil)
	for partition := range 2 {
		expectError(t, errorOf(orders.AppendTo(ctx, partition, make([]rheo.Event, retries+1)...)), nil)
		fetch := store.FetchRequest{
			Stream: "orders", Group: "billing", Consumer: "c", Partitions: []int{partition}, Max: retries, LeaseDuration: time.Minute,
		}
		deliveries, _, err := s.Fetch(ctx, fetch)
		expectError(t, err, nil)
		r := store.SettleRequest{Stream: "orders", Group: "billing"}
		for _, d := range deliveries {
			r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "alice"})
		}
		results, err := s.Settle(ctx, r)
		expectError(t, errors.Join(append(results, err)...), nil)
		_, _, err = s.Fetch(ctx, fetch) // moves the retries into rows
		expectError(t, err, nil)
	}
	countMessages := func() (n int) {
		db.byHand(func() {
			for _, value := range db.data {
				n += bytes.Count(value, []byte(`"alice"`))
			}
		})
		return n
	}
	if countMessages() == 0 {
		t.Error("the test would not notice what is left")
	}
	expectError(t, billing.Seek(ctx, rheo.End), nil)
	expectError(t, errorOf(s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{0, 0}, Limit: 1})), nil)
	if n := countMessages(); n > 0 {
		t.Errorf("%d error messages are left", n)
	}
}
