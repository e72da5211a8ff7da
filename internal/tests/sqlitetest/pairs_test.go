package sqlitetest_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// A stop is a statement outside a transaction. During a transaction, no other process can write.
func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	var isWriting atomic.Bool // the first process
	open := func(db *sql.DB, isWriting *atomic.Bool) cutoff.Peer {
		s := newStore(t, db, &sqlitestore.Options{Clock: config.Clock})
		if err := s.EnsureSchema(t.Context()); err != nil {
			t.Fatal(err)
		}
		inTx := func(ctx context.Context, run func(rheo.Tx) error) error {
			isWriting.Store(true)
			defer isWriting.Store(false)
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			if err := run(sqlitestore.SQLTx(tx)); err != nil {
				return errors.Join(err, tx.Rollback())
			}
			return tx.Commit()
		}
		return cutoff.Peer{Store: s, InTx: inTx}
	}
	path := newPath(t)
	config.Second = open(mattnWAL.open(t, path), new(atomic.Bool))
	stoppedPool, faults := openFaulty(t, path)
	config.First = open(stoppedPool, &isWriting)
	faults.observe(func(query string, ran bool) error {
		if !ran && !isWriting.Load() {
			cutter.BeforeCommand()
		}
		switch query {
		case "BEGIN IMMEDIATE":
			isWriting.Store(true)
		case "COMMIT", "ROLLBACK":
			isWriting.Store(!ran)
		}
		return nil
	})
	cutoff.RunPairs(t, config)
}
