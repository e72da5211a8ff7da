package txtest_test

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A shutdown abandons a call in the same way as HandlerTimeout does, but sooner.
func TestAbandonedCallEndsItsTransaction(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	type pool struct {
		run   func(ctx context.Context, d *rheo.Delivery, statement string, hang func()) error
		close func()
	}
	openPgx := func(t *testing.T, d *database) pool {
		t.Helper()
		p, err := pgxpool.New(t.Context(), d.url)
		must(t, err)
		return pool{close: p.Close, run: func(ctx context.Context, d *rheo.Delivery, statement string, hang func()) error {
			return pgstore.NewTransactor(p).Run(ctx, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, statement)
				hang()
				return err
			}, d)
		}}
	}
	openSQL := func(t *testing.T, d *database) pool {
		t.Helper()
		db := d.drivers[0].openForTest(t, d.url)
		ignoreContext := func(ctx context.Context, _ *sql.TxOptions) (*sql.Tx, error) {
			return db.BeginTx(context.WithoutCancel(ctx), nil)
		}
		return pool{close: func() { must(t, db.Close()) }, run: func(ctx context.Context, d *rheo.Delivery, statement string, hang func()) error {
			return rheo.NewTransactor(db, ignoreContext, nil).Run(ctx, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, statement)
				hang()
				return err
			}, d)
		}}
	}
	for name, open := range map[string]func(*testing.T, *database) pool{"pgx": openPgx, "sql": openSQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDatabase(t)
			p := open(t, d)
			stream, group := d.newGroup(t)
			_, err := stream.Append(t.Context(), rheo.Event{})
			must(t, err)
			insert := fmt.Sprintf("INSERT INTO effects (test, id) VALUES ('%s', 'same')", t.Name())
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			end := make(chan struct{})
			returned := make(chan error, 1)
			handler := func(ctx context.Context, d *rheo.Delivery) error {
				err := p.run(ctx, d, insert, func() {
					stop()
					<-end
				})
				returned <- err
				return err
			}
			must(t, rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{StopTimeout: time.Millisecond}).Run(ctx))

			limited, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			_, err = d.db.ExecContext(limited, insert) // waits for the handler's row lock
			if err == nil {
				p.close()
			}
			close(end)
			must(t, err)
			if <-returned == nil {
				t.Error("the abandoned call has committed")
			}
		})
	}
}

// Each driver reports the server's refusal in its own way.
func TestConnectionLimitCostsNoAttempt(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		d := newDatabase(t)
		role := fmt.Sprint("limited", time.Now().UnixNano())
		_, err := d.db.ExecContext(t.Context(), "CREATE ROLE "+role+" LOGIN PASSWORD 'secret' CONNECTION LIMIT 0")
		must(t, err)
		limited, err := url.Parse(d.url)
		must(t, err)
		limited.User = url.UserPassword(role, "secret")
		for _, driver := range []driver{drivers[0], drivers[3]} {
			checkRefusal(t, d, driver.openForTest(t, limited.String()))
		}
	})
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		d := newMySQLDatabase(t)
		config, err := mysql.ParseDSN(d.url)
		must(t, err)
		config.User = fmt.Sprint("limited", time.Now().UnixNano())
		config.Passwd = "secret"
		config.DBName = ""
		_, err = d.db.ExecContext(t.Context(), "CREATE USER "+config.User+" IDENTIFIED BY 'secret' WITH MAX_USER_CONNECTIONS 1")
		must(t, err)
		must(t, d.drivers[0].openForTest(t, config.FormatDSN()).PingContext(t.Context())) // takes the only connection
		checkRefusal(t, d, d.drivers[0].openForTest(t, config.FormatDSN()))
	})
}

// checkRefusal begins a handler's first two transactions on a pool that gets no connection.
func checkRefusal(t *testing.T, d *database, refused *sql.DB) {
	t.Helper()
	stream, group := d.newGroup(t)
	_, err := stream.Append(t.Context(), rheo.Event{})
	must(t, err)
	var begins atomic.Int64
	begin := func(ctx context.Context, options *sql.TxOptions) (*sql.Tx, error) {
		if begins.Add(1) <= 2 {
			return refused.BeginTx(ctx, options)
		}
		return d.db.BeginTx(ctx, options)
	}
	consume(t, group, rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(d.db, begin, nil), func(_ context.Context, _ *sql.Tx, d *rheo.Delivery, _ any) error {
		if d.Attempt != 1 || begins.Load() != 3 {
			t.Errorf("attempt %d after %d begins, with the last error %q", d.Attempt, begins.Load(), d.LastError)
		}
		return nil
	})))
}
