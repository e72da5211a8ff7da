package sqlitetest_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// TestInterruptedDeletion lets a deletion fail after its third step. The stream is gone, and a trim of another stream removes the rest.
func TestInterruptedDeletion(t *testing.T) {
	t.Parallel()
	db, faults := openFaulty(t, newPath(t))
	r := createReader(t, db, rheo.GroupConfig{})
	ctx := t.Context()
	if _, err := r.stream.Append(ctx, make([]rheo.Event, 2000)...); err != nil {
		t.Fatal(err)
	}
	letters, err := r.fetch(ctx, 300)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.settle(ctx, store.Reject, letters...); err != nil {
		t.Fatal(err)
	}
	count := func(table string) (n int) {
		t.Helper()
		if err := db.QueryRowContext(ctx, "SELECT count(*) FROM rheo_"+table).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	var steps atomic.Int64
	faults.observe(func(query string, ran bool) error {
		if !ran && strings.Contains(query, `DELETE FROM "rheo_events"`) && steps.Add(1) > 3 {
			return errBrokenDisk
		}
		return nil
	})
	if err := r.stream.Delete(ctx); !errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("got %v, want ErrAmbiguous", err)
	}
	faults.stop()
	if left := count("events"); left == 0 || left == 2000 {
		t.Errorf("%d events are left, want a part of them", left)
	}
	if err := r.store.EnsureStream(ctx, "other", rheo.StreamConfig{}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.store.Trim(ctx, store.TrimRequest{Stream: "other", Through: []int64{0}, Limit: 10}); err != nil {
		t.Fatal(err)
	}
	for table, want := range map[string]int{"events": 0, "dead_letters": 0, "ledgers": 0, "partitions": 1, "streams": 1} {
		if n := count(table); n != want {
			t.Errorf("table %s has %d rows, want %d", table, n, want)
		}
	}
}

// The group is deleted after Groups has found it, but before its progress is read.
func TestGroupsLeavesOutAGroupThatIsBeingDeleted(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	db, faults := openFaulty(t, path)
	r := createReader(t, db, rheo.GroupConfig{})
	otherDB, _ := openFaulty(t, path)
	other := newStore(t, otherDB, nil)
	ctx := t.Context()
	groups, err := r.store.Groups(ctx, r.stream.Name())
	if err != nil || len(groups) != 1 {
		t.Fatalf("got %d groups and the error %v, want one group", len(groups), err)
	}
	deleteGroup := sync.OnceValue(func() error { return newReader(other).group.Delete(ctx) })
	faults.observe(func(query string, ran bool) error {
		if !ran && strings.Contains(query, `"rheo_ledgers"`) {
			return deleteGroup()
		}
		return nil
	})
	groups, err = r.store.Groups(ctx, r.stream.Name())
	if err != nil || len(groups) != 0 {
		t.Errorf("got %+v and the error %v, want no group", groups, err)
	}
}
