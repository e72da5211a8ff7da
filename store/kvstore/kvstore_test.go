package kvstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/kvstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// The conformance suite runs in examples/boltstore, on a real database. These tests are about faults, which bbolt does not have on command.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errDisk = errors.New("disk failure")

// faultyDB runs each update twice, as after a conflict, and lets one call fail. It is also its own Tx.
type faultyDB struct {
	mu            sync.Mutex
	data          map[string][]byte
	clock         storekit.Clock
	calls, failAt int
	commitErr     error
}

func newDB(clock storekit.Clock) *faultyDB { return &faultyDB{data: map[string][]byte{}, clock: clock} }

func (d *faultyDB) View(_ context.Context, run func(kvstore.Tx) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return run(d)
}

func (d *faultyDB) Update(_ context.Context, run func(kvstore.Tx) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.data
	for range 2 {
		d.data = maps.Clone(before)
		if err := run(d); err != nil {
			d.data = before
			return err
		}
	}
	return d.commitErr
}

// byHand reads or changes the data between two transactions. A receiver uses the store in the background at any time.
func (d *faultyDB) byHand(use func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	use()
}

func (d *faultyDB) countCall() error {
	d.calls++
	if d.calls == d.failAt {
		return errDisk
	}
	return nil
}

func (d *faultyDB) Now() (time.Time, error)        { return d.clock.Now(), d.countCall() }
func (d *faultyDB) Get(key string) ([]byte, error) { return d.data[key], d.countCall() }

func (d *faultyDB) Put(key string, value []byte) error {
	d.data[key] = value
	return d.countCall()
}

func (d *faultyDB) Delete(key string) error {
	delete(d.data, key)
	return d.countCall()
}

func (d *faultyDB) Scan(from, to string, limit int) (entries []kvstore.Entry, _ error) {
	for key, value := range d.data {
		if from <= key && key < to {
			entries = append(entries, kvstore.Entry{Key: key, Value: value})
		}
	}
	slices.SortFunc(entries, func(a, b kvstore.Entry) int { return strings.Compare(a.Key, b.Key) })
	return entries[:min(len(entries), limit)], d.countCall()
}

func TestModelWithRepeatedTransactions(t *testing.T) {
	t.Parallel()
	storetest.RunModel(t, storetest.Config{Scale: 0.1, Open: func(_ *testing.T, clock storekit.Clock) rheo.Store {
		return kvstore.New(newDB(clock), nil)
	}})
}

func TestDataChangedByHand(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var db *faultyDB
	storetest.Run(t, storetest.Config{
		Groups: []string{"missing", "restore", "waiting"},
		Serial: true,
		Open: func(_ *testing.T, clock storekit.Clock) rheo.Store {
			db = newDB(clock)
			return kvstore.New(db, nil)
		},
		Join: func(*testing.T, rheo.Store, storekit.Clock) rheo.Store { return kvstore.New(db, nil) },
		BackUp: func(_ *testing.T, s rheo.Store, _ storekit.Clock) func() rheo.Store {
			var backup map[string][]byte
			db.byHand(func() { backup = maps.Clone(db.data) })
			return func() rheo.Store {
				db.byHand(func() { db.data = backup })
				return s
			}
		},
		Empty: func(*testing.T, rheo.Store) { db.byHand(func() { clear(db.data) }) },
		RemoveRows: func(_ *testing.T, _ rheo.Store, _ string, partition int, sequences []int64) {
			for _, sequence := range sequences {
				suffix := fmt.Sprintf("/events/%04d/%019d", partition, sequence)
				isEvent := func(key string, _ []byte) bool { return strings.HasSuffix(key, suffix) }
				db.byHand(func() { maps.DeleteFunc(db.data, isEvent) })
			}
		},
	})
}

// fillStore returns a store with the stream orders, its group billing, and n events.
func fillStore(t *testing.T, n int) (*faultyDB, rheo.Store, *rheo.Stream) {
	t.Helper()
	db := newDB(storetest.NewClock())
	s := kvstore.New(db, nil)
	orders, err := rheo.New(s, nil).EnsureStream(t.Context(), "orders", nil)
	expectError(t, err, nil)
	_, err = orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	expectError(t, err, nil)
	_, err = orders.Append(t.Context(), make([]rheo.Event, n)...)
	expectError(t, err, nil)
	return db, s, orders
}

func expectError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("error %v, want %v", got, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func fetchEvents(ctx context.Context, s rheo.Store) error {
	_, _, err := s.Fetch(ctx, store.FetchRequest{Stream: "orders", Group: "billing", Max: 2, LeaseDuration: time.Minute})
	return err
}

func TestEachFailedCallChangesNothing(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db, s, orders := fillStore(t, 3)
	for i, operation := range []func() error{
		func() error { return errorOf(orders.Append(ctx, rheo.Event{ID: "a"})) },
		func() error { return errorOf(orders.EnsureGroup(ctx, "search", nil)) },
		func() error { return fetchEvents(ctx, s) },
		func() error { return errorOf(orders.Groups(ctx)) },
		func() error { return errorOf(rheo.Collect(orders.Query(ctx, rheo.Filter{}, nil))) },
		func() error {
			return errorOf(s.Erase(ctx, store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}}))
		},
		func() error {
			return errorOf(s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{3}, Limit: 3}))
		},
		func() error { return s.Seek(ctx, "orders", "billing", []int64{4}) },
		func() error {
			return s.(store.HistoryKeeper).ChangeHistory(ctx, "orders", "billing", store.HistoryChange{Skipped: map[int]store.Span{0: {First: 1, Last: 4}}})
		},
	} {
		before := maps.Clone(db.data)
		for db.failAt = 1; ; db.failAt++ {
			db.calls = 0
			err := operation()
			if db.calls < db.failAt {
				expectError(t, err, nil)
				break
			}
			expectError(t, err, rheo.ErrUnavailable)
			expectError(t, err, errDisk)
			if !maps.EqualFunc(db.data, before, bytes.Equal) {
				t.Fatalf("operation %d has changed data although call %d failed", i, db.failAt)
			}
		}
	}
}

func TestFailedCommitIsAmbiguous(t *testing.T) {
	t.Parallel()
	db, _, orders := fillStore(t, 1)
	db.commitErr = errDisk
	expectError(t, errorOf(orders.Append(t.Context(), rheo.Event{})), rheo.ErrAmbiguous)
}

func TestDamageIsReported(t *testing.T) {
	t.Parallel()
	db, s, _ := fillStore(t, 1)
	for key, value := range maps.Clone(db.data) {
		if !strings.Contains(key, "/ids/") { // a fetch reads all other keys
			db.data[key] = []byte("?")
			expectError(t, fetchEvents(t.Context(), s), rheo.ErrRefused)
			db.data[key] = value
		}
	}
}

func TestInterruptedDeletionLeavesNoKeys(t *testing.T) {
	t.Parallel()
	db, s, _ := fillStore(t, 600)
	db.failAt = db.calls + 1000
	expectError(t, s.DeleteStream(t.Context(), "orders"), rheo.ErrAmbiguous)
	expectError(t, s.DeleteStream(t.Context(), "orders"), rheo.ErrNotFound)
	if len(db.data) > 0 {
		t.Errorf("%d keys are left", len(db.data))
	}
}

func TestUnchangedStartOnlyReads(t *testing.T) {
	t.Parallel()
	db, s, _ := fillStore(t, 1)
	db.byHand(func() { db.commitErr = errDisk })
	orders, err := rheo.New(s, nil).EnsureStream(t.Context(), "orders", nil)
	expectError(t, err, nil)
	_, err = orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	expectError(t, err, nil)
}
