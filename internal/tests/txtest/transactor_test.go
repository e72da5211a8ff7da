package txtest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

var serverDatabases = map[string]func(testing.TB) *database{"PostgreSQL": newDatabase, "MySQL": newMySQLDatabase}

func beginGORM(db *gorm.DB) func(context.Context, *sql.TxOptions) (*gorm.DB, error) {
	return func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
		tx := db.WithContext(ctx).Begin(options)
		return tx, tx.Error
	}
}

func unwrapGORM(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool }

func execSQL[X rheo.SQLExecutor](ctx context.Context, tx X, statement string) error {
	_, err := tx.ExecContext(ctx, statement)
	return err
}

func newSQLiteDatabase(t *testing.T, parameters string) *database {
	t.Helper()
	d := &database{dialect: &dialect{name: "sqlite3"}}
	d.db = driver{registered: "sqlite3", parameters: parameters}.openForTest(t, "file:"+t.TempDir()+"/rheo.db?_journal_mode=WAL")
	d.useStore(t, sqlitestore.New(d.db, nil))
	return d
}

func TestTransactors(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	for name, open := range serverDatabases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			checkTransactor(t, "sql", d, rheo.NewTransactor(d.db, d.db.BeginTx, nil), execSQL)
			checkTransactor(t, "sqlx", d, rheo.NewTransactor(d.db, sqlx.NewDb(d.db, d.name).BeginTxx, nil), execSQL)
			checkEntTransactor(t, d)
			unwrapBun := func(tx bun.Tx) rheo.SQLExecutor { return tx.Tx }
			checkTransactor(t, "bun", d, rheo.NewTransactor(d.db, bun.NewDB(d.db, d.forBun()).BeginTx, unwrapBun), execSQL)
			for name, prepares := range map[string]bool{"GORM": false, "GORM with PrepareStmt": true} {
				db := d.openGORM(t, d.db, gorm.Config{Logger: logger.Discard, PrepareStmt: prepares})
				checkTransactor(t, name, d, rheo.NewTransactor(d.db, beginGORM(db), unwrapGORM),
					func(_ context.Context, tx *gorm.DB, statement string) error { return tx.Exec(statement).Error })
			}
			if d.pool != nil {
				checkTransactor(t, "pgx", d, pgstore.NewTransactor(d.pool), func(ctx context.Context, tx pgx.Tx, statement string) error {
					_, err := tx.Exec(ctx, statement)
					return err
				})
			}
		})
	}
	d := newSQLiteDatabase(t, "&_txlock=immediate&_busy_timeout=60000")
	checkTransactor(t, "SQLite", d, rheo.NewTransactor(d.db, d.db.BeginTx, nil), execSQL)
	checkEntTransactor(t, d)
}

// entTx has only the SQL methods that ent generates. examples/ent uses a real client.
type entTx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	Commit() error
	Rollback() error
}

func checkEntTransactor(t *testing.T, d *database) {
	t.Helper()
	begin := func(ctx context.Context, options *sql.TxOptions) (entTx, error) {
		tx, err := d.db.BeginTx(ctx, options)
		return struct{ entTx }{tx}, err
	}
	checkTransactor(t, "ent", d, rheo.NewTransactor(d.db, begin, nil), func(ctx context.Context, tx entTx, statement string) error {
		_, err := tx.ExecContext(ctx, statement)
		return err
	})
}

// checkTransactor checks that a row, a published event and the acknowledgement commit or roll back together.
func checkTransactor[X any](t *testing.T, name string, d *database, txs rheo.Transactor[X], execute func(context.Context, X, string) error) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		ctx := t.Context()
		sales, group := d.newGroup(t)
		published, _ := d.newGroup(t)
		write := func(tx X, id string) error {
			if err := execute(ctx, tx, fmt.Sprintf("INSERT INTO effects (test, id) VALUES ('%s', '%s')", t.Name(), id)); err != nil {
				return err
			}
			return published.AppendTx(ctx, txs.Tx(tx), rheo.Event{})
		}

		for _, want := range []error{errNegative, nil} {
			err := txs.Run(ctx, func(tx X) error {
				must(t, write(tx, "request"))
				must(t, sales.ScheduleTx(ctx, txs.Tx(tx), rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: soldInEuros.New("a", 12)}))
				return want
			})
			if !errors.Is(err, want) {
				t.Fatalf("Run returned %v, want %v", err, want)
			}
		}
		d.checkEffects(t, published, 1)

		rheotest.Advance(t, d.Client, time.Hour)
		handler := rheo.Route(soldInCents.Handle(rheo.InTx(txs, func(_ context.Context, tx X, delivery *rheo.Delivery, cents int) error {
			if err := write(tx, "handler"); err != nil || cents != 1200 {
				t.Errorf("attempt %d got %d cents and the error %v, want 1200 and none", delivery.Attempt, cents, err)
			}
			switch delivery.Attempt {
			case 1:
				return errNegative
			case 2:
				panic("in the transaction")
			}
			return nil
		})))
		// Because this handler never succeeds, only the transaction can acknowledge the event.
		consume(t, group, func(ctx context.Context, d *rheo.Delivery) error { return errors.Join(handler(ctx, d), errNegative) })
		d.checkEffects(t, published, 2)

		_, err := sales.Append(ctx, soldInCents.New("a", 1), soldInCents.New("a", 2))
		must(t, err)
		receiver := rheo.NewReceiver(group, nil)
		defer receiver.Close()
		var batch []*rheo.Delivery
		for len(batch) < 2 {
			received, err := receiver.Receive(ctx, 2)
			must(t, err)
			batch = append(batch, received...)
		}
		for _, partial := range []error{rheo.BatchErrors{nil, errNegative}, rheo.Continue("step")} {
			err := txs.Run(ctx, func(tx X) error { return errors.Join(write(tx, "batch"), partial) }, batch...)
			if !errors.Is(err, rheo.ErrInvalid) || errors.As(err, new(rheo.BatchErrors)) {
				t.Errorf("Run returned %v, which reports work as done that was rolled back", err)
			}
		}
		must(t, txs.Run(ctx, func(tx X) error { return write(tx, "batch") }, batch...))
		d.checkEffects(t, published, 3)
		info, err := group.Info(ctx)
		must(t, err)
		if info.Unfinished != 0 || info.DeadLetters != 0 {
			t.Errorf("%d events are unfinished and %d are dead letters, want none", info.Unfinished, info.DeadLetters)
		}
	})
}

func TestTransactorExplainsMistakes(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	ctx := t.Context()
	d := newDatabase(t)
	d.db.SetMaxOpenConns(1) // so that a lost connection or slot blocks the next call
	db := d.openGORM(t, d.db, gorm.Config{Logger: logger.Discard})
	txs := rheo.NewTransactor(d.db, beginGORM(db), unwrapGORM)
	orders, group := d.newGroup(t)
	doNothing := func(*gorm.DB) error { return nil }
	inMemory := rheotest.New(t, "orders").Stream("orders")
	for _, tt := range []struct {
		err, kind error
		advice    string
	}{
		{rheo.NewTransactor(nil, beginGORM(db), unwrapGORM).Run(ctx, doNothing), rheo.ErrInvalid, "needs a pool"},
		{rheo.NewTransactor(d.db, beginGORM(db), nil).Run(ctx, doNothing), rheo.ErrInvalid, "needs an unwrap function"},
		{orders.AppendTx(ctx, txs.Tx(db), rheo.Event{}), rheo.ErrInvalid, "is not a transaction"},
		{txs.Run(ctx, doNothing, new(rheo.Delivery)), rheo.ErrInvalid, "has no lease"},
		{txs.Run(ctx, func(tx *gorm.DB) error { return inMemory.AppendTx(ctx, txs.Tx(tx), rheo.Event{}) }), rheo.ErrUnsupported, "inbox"},
	} {
		if !errors.Is(tt.err, tt.kind) || !strings.Contains(tt.err.Error(), tt.advice) {
			t.Errorf("got %v, want %v with %q", tt.err, tt.kind, tt.advice)
		}
	}

	_, err := orders.Append(ctx, rheo.Event{})
	must(t, err)
	panicking := rheo.NewTransactor(d.db, beginGORM(db), func(*gorm.DB) rheo.SQLExecutor { panic("in unwrap") })
	consume(t, group, func(ctx context.Context, d *rheo.Delivery) error {
		if d.Attempt == 1 {
			return panicking.Run(ctx, doNothing, d)
		}
		return txs.Run(ctx, doNothing, d)
	})
}

func TestMismatchDoesNotCompile(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	source, err := os.ReadFile("testdata/mismatch/mismatch.go")
	must(t, err)
	output, err := exec.CommandContext(t.Context(), "go", "build", "./testdata/mismatch").CombinedOutput()
	if err == nil {
		t.Fatal("the package compiles")
	}
	for i, line := range strings.Split(string(source), "\n") {
		isRefused := strings.Contains(string(output), fmt.Sprintf("mismatch.go:%d:", i+1))
		if isRefused != strings.Contains(line, "// wrong") {
			t.Errorf("refused is %t for %q; the compiler says:\n%s", isRefused, line, output)
		}
	}
}
