package pgstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
)

// noteEvents notes events as rheo.AckTx does.
func noteEvents(ctx context.Context, tx *sql.Tx, ids ...string) ([]bool, error) {
	events := make([]observe.Event, len(ids))
	for i, id := range ids {
		events[i] = observe.Event{ID: id, Partition: i % 2}
	}
	noter, _ := inbox.SQLTx(tx).(interface {
		NoteEvents(ctx context.Context, stream, group string, events []observe.Event) ([]bool, error)
	})
	return noter.NoteEvents(ctx, "orders", "billing", events)
}

// TestInbox uses package inbox on PostgreSQL: it knows an event if and only if a transaction that noted it has committed.
func TestInbox(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, adjust := range queryModes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			db := stdlib.OpenDBFromPool(newPool(t, testservers.Postgres(t).Database(t), adjust))
			defer db.Close()
			errs := make([]error, 8)
			var all sync.WaitGroup
			for i := range errs {
				all.Go(func() { errs[i] = inbox.EnsureTable(ctx, db) })
			}
			all.Wait()
			if err := errors.Join(errs...); err != nil {
				t.Fatal(err)
			}
			events := make([]string, 450)
			for i := range events {
				events[i] = fmt.Sprint(i)
			}
			for round, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit, (*sql.Tx).Commit} {
				tx, err := db.BeginTx(ctx, nil)
				if err != nil {
					t.Fatal(err)
				}
				isRepeated, err := noteEvents(ctx, tx, events...)
				if err != nil || len(isRepeated) != len(events) || slices.Contains(isRepeated, round < 2) {
					t.Errorf("transaction %d: %v, %v", round+1, isRepeated, err)
				}
				if err := end(tx); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestInboxOfTwoConsumers handles an event in two transactions at the same time. The second one waits for the first.
func TestInboxOfTwoConsumers(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	db := stdlib.OpenDBFromPool(newPool(t, testservers.Postgres(t).Database(t), nil))
	defer db.Close()
	if err := inbox.EnsureTable(ctx, db); err != nil {
		t.Fatal(err)
	}
	for _, isCommitted := range []bool{false, true} {
		first, err := db.BeginTx(ctx, nil)
		if err != nil {
			t.Fatal(err)
		}
		second, err := db.BeginTx(ctx, nil)
		if err != nil {
			t.Fatal(err)
		}
		if isRepeated, err := noteEvents(ctx, first, "e"); err != nil || isRepeated[0] {
			t.Errorf("the first transaction: %v, %v", isRepeated, err)
		}
		ended := make(chan error, 1)
		go func() {
			isRepeated, err := noteEvents(ctx, second, "e")
			if err == nil && isRepeated[0] != isCommitted {
				err = fmt.Errorf("repeated: %t", isRepeated[0])
			}
			ended <- errors.Join(err, second.Rollback())
		}()
		end := first.Rollback
		if isCommitted {
			end = first.Commit
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; err != nil {
			t.Errorf("the second transaction, after the first (committed: %t): %v", isCommitted, err)
		}
	}
}

func TestInboxWithRoleThatCannotCreateTables(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx, url := t.Context(), testservers.Postgres(t).Database(t)
	admin := stdlib.OpenDBFromPool(newPool(t, url, nil))
	defer admin.Close()
	limited := stdlib.OpenDBFromPool(newPool(t, url, func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["role"] = "pg_read_all_data" }))
	defer limited.Close()
	if _, err := admin.ExecContext(ctx, "REVOKE CREATE ON SCHEMA public FROM PUBLIC"); err != nil {
		t.Fatal(err)
	}
	_, statement, found := strings.Cut(fmt.Sprint(inbox.EnsureTable(ctx, limited)), "run:\n")
	if _, err := admin.ExecContext(ctx, statement); err != nil || !found {
		t.Fatalf("the error has the statement %q: %v", statement, err)
	}
	if err := inbox.EnsureTable(ctx, limited); err != nil {
		t.Error(err)
	}
}
