package jobstest_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// scheduleReminder schedules a unique job with the name "reminder" and the key as its event's ID.
func (b *testbed) scheduleReminder(key string) (id string) {
	b.t.Helper()
	event := unique(key)
	event.ID = key
	_, err := b.Stream().Schedule(b.t.Context(), rheo.ScheduledEvent{Name: "reminder", Event: event, At: time.Now().Add(time.Hour)})
	must(b.t, err)
	return "jobs/" + key
}

// cancelInTx commits unless beforeCommit returns an error.
func (b *testbed) cancelInTx(key, name string, beforeCommit func() error) error {
	txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
	return txs.Run(b.t.Context(), func(tx *sql.Tx) error {
		isCancelled, err := b.Stream().CancelTx(b.t.Context(), txs.Tx(tx), key, name)
		expect(b.t, isCancelled, true)
		return errors.Join(err, beforeCommit())
	})
}

func TestCancelTxCancelsARetriedJob(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		retryAndCancel := func(id, key, name string) {
			t.Helper()
			expect(t, b.retry(withKeys(key)), "1 of 1")
			expectError(t, b.cancelInTx(key, name, func() error { return errBusy }), errBusy, "")
			b.expectKeyTaken(key, id)
			must(t, b.cancelInTx(key, name, func() error { return nil }))
			expect(t, b.describe(id), "cancelled/0")
		}
		id := b.insert(unique("alice"), time.Hour)
		b.cancel(id)
		retryAndCancel(id, "alice", id)
		retryAndCancel(id, "alice", id) // this time, the retry has to schedule the event again
		b.insertNew("alice")

		id = b.scheduleReminder("bob")
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), withKeys("bob"))), "1 of 1")
		retryAndCancel(id, "bob", "reminder")
		retryAndCancel(id, "bob", "bob") // the event's ID has become its name
		b.insertNew("bob")
	})
}

// At REPEATABLE READ, MySQL would lock the gap in which it has looked for the row.
func TestCancelTxOfAJobWithoutARowBlocksNoInsert(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		b.scheduleReminder("bob")
		must(b.t, b.cancelInTx("bob", "reminder", func() error {
			ctx, cancel := context.WithTimeout(b.t.Context(), patience)
			defer cancel()
			_, _, err := b.Insert(ctx, Export.New("", ""), 0)
			return err
		}))
	})
}

func TestCancelTxOfAnEventNeedsNoRightToTheJobTable(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		t := b.t
		role := "app_" + strings.ToLower(rand.Text()[:8])
		b.exec("CREATE ROLE " + role + "; GRANT ALL ON ALL TABLES IN SCHEMA public TO " + role +
			"; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO " + role + "; REVOKE ALL ON rheo_jobs FROM " + role)
		id := b.scheduleReminder("bob")
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		must(t, txs.Run(t.Context(), func(tx *sql.Tx) error {
			_, err := tx.ExecContext(t.Context(), "SET LOCAL ROLE "+role)
			must(t, err)
			_, err = b.Stream().CancelTx(t.Context(), txs.Tx(tx), "bob", "reminder")
			return err
		}))
		_, err := b.admin().Get(t.Context(), id)
		expectError(t, err, rheo.ErrNotFound, id)
	})
}
