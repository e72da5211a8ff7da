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

// A trim lists the retained copies that aren't dead letters, and only then takes the write lock. In between, another
// process turns the event into a dead letter.
func TestTrimKeepsTheCopyOfANewDeadLetter(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	db, faults := openFaulty(t, path)
	r := createReader(t, db, rheo.GroupConfig{})
	otherDB, _ := openFaulty(t, path)
	other := newReader(newStore(t, otherDB, nil))
	ctx := t.Context()
	if _, err := r.stream.AppendTo(ctx, 0, newEvent("a")); err != nil {
		t.Fatal(err)
	}
	deliveries, err := other.fetch(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	reject := sync.OnceValue(func() error {
		errs, err := other.settle(ctx, store.Reject, deliveries...)
		return errors.Join(append(errs, err)...)
	})
	var hasListed atomic.Bool
	faults.observe(func(query string, ran bool) error {
		if strings.Contains(query, "SELECT timestamp, place, EXISTS") {
			hasListed.Store(true)
		}
		if !ran && hasListed.Load() && strings.HasPrefix(query, "BEGIN") {
			return reject()
		}
		return nil
	})
	if _, err := r.store.Trim(ctx, store.TrimRequest{Stream: r.stream.Name(), Through: []int64{1, 0}, Limit: 10}); err != nil {
		t.Fatal(err)
	}
	letters, err := rheo.Collect(r.group.DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].ID != "a" {
		t.Errorf("the dead letters are %+v, %v", letters, err)
	}
}
