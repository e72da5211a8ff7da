package txtest_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestPolicyWithTransactions(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	databases := map[string]*database{
		"PostgreSQL": newDatabase(t), "MySQL": newMySQLDatabase(t), "SQLite": newSQLiteDatabase(t, "&_txlock=immediate&_busy_timeout=60000"),
	}
	for name, d := range databases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkPolicy(t, d, rheo.NewTransactor(d.db, d.db.BeginTx, nil), execSQL[*sql.Tx])
		})
	}
	t.Run("pgx", func(t *testing.T) {
		t.Parallel()
		d := newDatabase(t)
		checkPolicy(t, d, pgstore.NewTransactor(d.pool), func(ctx context.Context, tx pgx.Tx, statement string) error {
			_, err := tx.Exec(ctx, statement)
			return err
		})
	})
}

// checkPolicy lets OnLastFailure insert the same row as the handler. That succeeds only if the handler's transaction
// has been rolled back, and only once.
func checkPolicy[X any](t *testing.T, d *database, txs rheo.Transactor[X], execute func(context.Context, X, string) error) {
	t.Helper()
	insert := func(ctx context.Context, tx X, id string) error {
		return execute(ctx, tx, fmt.Sprintf("INSERT INTO effects (test, id) VALUES ('%s', '%s')", t.Name(), id))
	}
	notices, _ := d.newGroup(t)
	var mu sync.Mutex
	var failed []string
	policy := rheo.Policy{MaxAttempts: 2, OnLastFailure: func(ctx context.Context, job *rheo.Delivery, _ error) error {
		mu.Lock()
		failed = append(failed, fmt.Sprint(job.ID, "/", job.Attempt))
		mu.Unlock()
		return txs.Run(ctx, func(tx X) error {
			if err := insert(ctx, tx, job.ID); err != nil {
				return err
			}
			return notices.AppendTx(ctx, txs.Tx(tx), rheo.Event{})
		})
	}}
	work := rheo.InTx(txs, func(ctx context.Context, tx X, job *rheo.Delivery, _ int) error {
		if err := insert(ctx, tx, job.ID); err != nil {
			return err
		}
		switch job.ID {
		case "panics":
			panic("in the transaction")
		case "hangs":
			<-ctx.Done()
			return ctx.Err()
		case "rejects":
			return rheo.Reject(errNegative)
		case "commits":
			return nil
		}
		return errNegative
	})
	failsAfterwards := func(ctx context.Context, job *rheo.Delivery, n int) error {
		if err := work(ctx, job, n); err != nil {
			return err
		}
		return rheo.Reject(errNegative) // ignored, because the acknowledgement has committed
	}

	jobs, group := d.newGroup(t)
	kind := rheo.NewType[int]("job")
	for _, id := range []string{"fails", "panics", "hangs", "rejects", "commits"} {
		event := kind.New("", 1)
		event.ID = id
		_, err := jobs.Append(t.Context(), event)
		must(t, err)
		policy.Timeout = map[string]time.Duration{"hangs": 100 * time.Millisecond}[id]
		rheotest.Consume(t, group, rheo.Route(kind.Handle(failsAfterwards).With(policy)))
	}
	if want := []string{"fails/2", "panics/2", "hangs/2", "rejects/1"}; !slices.Equal(failed, want) {
		t.Errorf("OnLastFailure was called for %q, want %q", failed, want)
	}
	letters, err := rheo.Collect(group.DeadLetters(t.Context(), rheo.Filter{}))
	must(t, err)
	if effects, sent := d.countEffects(t), len(readIDs(t, notices)); effects != 5 || sent != 4 || len(letters) != 4 {
		t.Errorf("%d rows, %d notices and %d dead letters, want 5, 4 and 4", effects, sent, len(letters))
	}
}
