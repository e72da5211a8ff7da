package txtest_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// The programs in this file ignore the error of a statement that has lost a real deadlock. They run on MariaDB, or on
// MySQL if RHEO_TEST_MYSQLD is set.

const saysRolledBack = "the server has already ended the transaction"

func newDeadlockDatabase(t *testing.T) *database {
	t.Helper()
	d := newMySQLDatabase(t)
	must(t, execSQL(t.Context(), d.db, "CREATE TABLE stock (item int PRIMARY KEY, reserved int NOT NULL DEFAULT 0)"))
	must(t, execSQL(t.Context(), d.db, "INSERT INTO stock (item) VALUES (1), (2)"))
	return d
}

// loseDeadlock reserves two items with execute, while a rival transaction reserves them in the opposite order. The
// rival wins, because it has written more.
func (d *database) loseDeadlock(t *testing.T, execute func(statement string) error) {
	t.Helper()
	ctx := t.Context()
	reserve := func(item int) string {
		return fmt.Sprint("UPDATE stock SET reserved = reserved + 1 WHERE item = ", item)
	}
	rival, err := d.db.BeginTx(ctx, nil)
	if err != nil {
		t.Error(err)
		return
	}
	defer rival.Rollback() //nolint:errcheck // the rival's writes don't matter
	var rows []string
	for item := 3; item < 100; item++ {
		rows = append(rows, fmt.Sprintf("(%d)", item))
	}
	err = execSQL(ctx, rival, "INSERT INTO stock (item) VALUES "+strings.Join(rows, ", "))
	err = errors.Join(err, execute(reserve(1)), execSQL(ctx, rival, reserve(2)))
	rivalErr := make(chan error)
	go func() { rivalErr <- execSQL(ctx, rival, reserve(1)) }()
	ownErr := execute(reserve(2))
	err = errors.Join(err, <-rivalErr)
	if err != nil || !strings.Contains(fmt.Sprint(ownErr), "Deadlock") {
		t.Errorf("the transaction got %v instead of a deadlock; other errors: %v", ownErr, err)
	}
}

// newAckTxRunner returns a runner that manages its own transaction, and calls AckTx last.
func newAckTxRunner(name string, db *sql.DB, bind func(*sql.Tx) rheo.Tx) txRunner {
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	run := func(ctx context.Context, batch []*rheo.Delivery, work txWork) error {
		return txs.Run(ctx, func(tx *sql.Tx) error {
			if err := work(ctx, describeSQLTx(ctx, tx)); err != nil {
				return err
			}
			return rheo.AckTx(ctx, bind(tx), batch...)
		})
	}
	return txRunner{name: name, run: run, isBatch: strings.HasSuffix(name, "batch")}
}

func newPreparedGORMRunner(t *testing.T, d *database) txRunner {
	t.Helper()
	db := d.openGORM(t, d.db, gorm.Config{Logger: logger.Discard, PrepareStmt: true})
	describe := func(_ context.Context, tx *gorm.DB) *givenTx {
		return newGivenTx(func(statement string) error { return tx.Exec(statement).Error }, nil, nil)
	}
	return newTransactorRunner("GORM with PrepareStmt", rheo.NewTransactor(d.db, beginGORM(db), unwrapGORM), describe)
}

func TestIgnoredDeadlockFinishesNoEvent(t *testing.T) {
	tier.Ordinary(t)
	for _, autocommit := range []string{"on", "off"} {
		t.Run("autocommit "+autocommit, func(t *testing.T) {
			d := newDeadlockDatabase(t)
			// The store's own pool needs autocommit, so the handlers get another one.
			forHandlers := &database{dialect: d.dialect, db: d.drivers[0].openForTest(t, d.url+"?autocommit="+autocommit)}
			runners := append(listLibraryRunners(t, forHandlers), listSQLRunners(t, forHandlers)...)
			if autocommit == "on" { // otherwise, Rheo has to set a savepoint when the transaction begins
				ofStore := func(tx *sql.Tx) rheo.Tx { return mysqlstore.SQLTx(tx) }
				runners = append(runners,
					newPreparedGORMRunner(t, forHandlers),
					newAckTxRunner("AckTx", forHandlers.db, ofStore),
					newAckTxRunner("AckTx of a batch", forHandlers.db, ofStore),
					newAckTxRunner("AckTx in the inbox", forHandlers.db, func(tx *sql.Tx) rheo.Tx { return inbox.SQLTx(tx) }))
			}
			ignore := misuse{says: saysRolledBack, make: func(_ context.Context, tx *givenTx, _ *rheo.Stream) error {
				d.loseDeadlock(t, tx.execute)
				return tx.execute("UPDATE stock SET reserved = 0 WHERE item = 1") // without autocommit, this begins a transaction
			}}
			for _, r := range runners {
				t.Run(r.name, func(t *testing.T) {
					checkMisuse(t, misusedDatabase{client: d.Client, countEffects: d.countEffects}, r, ignore)
				})
			}
		})
	}
}

func TestIgnoredDeadlockPublishesNothing(t *testing.T) {
	tier.Ordinary(t)
	d := newDeadlockDatabase(t)
	prepared := d.openGORM(t, d.db, gorm.Config{Logger: logger.Discard, PrepareStmt: true})
	t.Run("sql", func(t *testing.T) {
		checkNothingIsPublished(t, d, rheo.NewTransactor(d.db, d.db.BeginTx, nil), execSQL[*sql.Tx])
	})
	t.Run("GORM with PrepareStmt", func(t *testing.T) {
		execute := func(_ context.Context, tx *gorm.DB, statement string) error { return tx.Exec(statement).Error }
		checkNothingIsPublished(t, d, rheo.NewTransactor(d.db, beginGORM(prepared), unwrapGORM), execute)
	})
}

func checkNothingIsPublished[X any](t *testing.T, d *database, txs rheo.Transactor[X], execute func(context.Context, X, string) error) {
	t.Helper()
	ctx := t.Context()
	stream, _ := d.newGroup(t)
	reminder := func(name string) rheo.ScheduledEvent {
		return rheo.ScheduledEvent{Event: rheo.Event{Key: "ada"}, Name: name, At: time.Now().Add(time.Hour)}
	}
	_, err := stream.Schedule(ctx, reminder("old"))
	must(t, err)
	for name, call := range map[string]func(rheo.Tx) error{
		"AppendTx":   func(tx rheo.Tx) error { return stream.AppendTx(ctx, tx, rheo.Event{}) },
		"ScheduleTx": func(tx rheo.Tx) error { return stream.ScheduleTx(ctx, tx, reminder("new")) },
		"CancelTx": func(tx rheo.Tx) error {
			_, err := stream.CancelTx(ctx, tx, "ada", "old")
			return err
		},
	} {
		err := txs.Run(ctx, func(tx X) error {
			d.loseDeadlock(t, func(statement string) error { return execute(ctx, tx, statement) })
			return call(txs.Tx(tx))
		})
		if !errors.Is(err, rheo.ErrUnavailable) || !strings.Contains(err.Error(), saysRolledBack) {
			t.Errorf("%s: got %v, want %q", name, err, saysRolledBack)
		}
	}
	scheduled, err := rheo.Collect(stream.Scheduled(ctx, rheo.Filter{}))
	must(t, err)
	if published := readIDs(t, stream); len(published) > 0 || len(scheduled) != 1 || scheduled[0].Name != "old" {
		t.Errorf("published %v and scheduled %+v, want only the old reminder", published, scheduled)
	}
}

// The handler publishes between two savepoints of its own, and then uses both.
func TestHandlersKeepTheirSavepoints(t *testing.T) {
	tier.Ordinary(t)
	d := newMySQLDatabase(t)
	for _, autocommit := range []string{"on", "off"} {
		t.Run("autocommit "+autocommit, func(t *testing.T) {
			db := d.drivers[0].openForTest(t, d.url+"?autocommit="+autocommit)
			txs := rheo.NewTransactor(db, db.BeginTx, nil)
			orders, billing := d.newGroup(t)
			invoices, _ := d.newGroup(t)
			_, err := orders.Append(t.Context(), rheo.Event{})
			must(t, err)
			receiver := rheo.NewReceiver(billing, nil)
			defer receiver.Close()
			ctx := t.Context()
			deliveries, err := receiver.Receive(ctx, 1)
			must(t, err)

			must(t, txs.Run(ctx, func(tx *sql.Tx) error {
				given := describeSQLTx(ctx, tx)
				bill := func() error { return cmp.Or(given.write(t.Name()), invoices.AppendTx(ctx, txs.Tx(tx), rheo.Event{})) }
				return errors.Join(
					given.execute("SAVEPOINT a"), bill(),
					given.execute("SAVEPOINT b"), bill(),
					given.execute("ROLLBACK TO SAVEPOINT b"), given.execute("RELEASE SAVEPOINT a"))
			}, deliveries...))
			d.checkEffects(t, invoices, 1)
		})
	}
}
