package sqlitetest_test

import (
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// TestHintsOfOtherProcesses watches a stream while another store, on its own connections, appends events and returns them.
func TestHintsOfOtherProcesses(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r, path := newShared(t, s)
			other := newReader(newStore(t, s.open(t, path), nil))
			hints, stop := r.store.Notify(r.stream.Name())
			defer stop()
			expectHint := func(after string) {
				t.Helper()
				const patience = 5 * time.Minute // only for a hint that never comes
				timer := time.NewTimer(patience)
				defer timer.Stop()
				select {
				case <-hints:
				case <-timer.C:
					t.Errorf("no hint after %s", after)
				}
			}
			ctx := t.Context()
			for range 3 {
				if _, err := other.stream.Append(ctx, rheo.Event{}); err != nil {
					t.Fatal(err)
				}
				expectHint("an append")
			}
			deliveries, err := other.fetch(ctx, 3)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := other.settle(ctx, store.Retry, deliveries...); err != nil {
				t.Fatal(err)
			}
			expectHint("a retry")
		})
	}
}

// The watcher asks for the version of the database before each look, so the statements between two such questions belong to one look.
func TestOneStatementWatchesAllStreams(t *testing.T) {
	t.Parallel()
	db, faults := openFaulty(t, newPath(t))
	r := createReader(t, db, rheo.GroupConfig{})
	var inLook atomic.Int64
	faults.observe(func(query string, ran bool) error {
		if strings.Contains(query, "data_version") {
			inLook.Store(0)
		} else if !ran && strings.Contains(query, "s.signals") && inLook.Add(1) == 2 {
			t.Error("a look has several statements")
		}
		return nil
	})
	defer faults.stop()
	for i := range 10 {
		hints, stop := r.store.Notify(fmt.Sprint("tenant-", i))
		t.Cleanup(stop)
		<-hints // of the first look
	}
}

func TestIdleWatcherBacksOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db, faults := openFaulty(t, newPath(t))
		r := createReader(t, db, rheo.GroupConfig{})
		other := newReader(newStore(t, db, nil))
		var polls atomic.Int64
		faults.observe(func(query string, _ bool) error {
			if strings.Contains(query, "data_version") {
				polls.Add(1)
			}
			return nil
		})
		hints, stop := r.store.Notify(r.stream.Name())
		defer stop()
		<-hints // of the first poll
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		expectHint := func(what string, stream *rheo.Stream, within time.Duration) {
			t.Helper()
			if err := txs.Run(ctx, func(tx *sql.Tx) error { return stream.AppendTx(ctx, txs.Tx(tx), rheo.Event{}) }); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			<-hints
			if took := time.Since(start); took > within {
				t.Errorf("%s was noticed after %v, want at most %v", what, took, within)
			}
		}

		time.Sleep(10 * time.Second)
		polls.Store(0)
		time.Sleep(10 * time.Second)
		if n := polls.Load(); n > 41 {
			t.Errorf("an idle store polled %d times in ten seconds, want four times per second", n)
		}
		expectHint("the first event of another process", other.stream, 250*time.Millisecond)
		expectHint("its second event", other.stream, 10*time.Millisecond)
		time.Sleep(10 * time.Second)
		expectHint("the first event of this process", r.stream, 10*time.Millisecond)
	})
}
