package txtest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/mattn/go-sqlite3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

const smallPoolSize = 3

// smallPool is a store on a pool that is too small.
type smallPool struct {
	store schemaStore
	// setting is how a user changes its size.
	setting string
	// handle returns a handler that calls work in a transaction.
	handle func(work func()) rheo.Handler
	// borrow takes a connection, like other code of the program.
	borrow func(context.Context) (giveBack func(), err error)
}

func openSmallSQL[S schemaStore](t *testing.T, driver, address string, open func(*sql.DB) S) smallPool {
	t.Helper()
	db, err := sql.Open(driver, address)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	db.SetMaxOpenConns(smallPoolSize)
	return smallPool{
		store: open(db), setting: "SetMaxOpenConns",
		handle: func(work func()) rheo.Handler {
			return handleInSQLTx(db, func(context.Context, *sql.Tx, *rheo.Delivery, any) error { work(); return nil })
		},
		borrow: func(ctx context.Context) (func(), error) {
			conn, err := db.Conn(ctx)
			return func() { _ = conn.Close() }, err
		},
	}
}

var smallPools = map[string]func(t *testing.T) smallPool{
	"pgx": func(t *testing.T) smallPool {
		t.Helper()
		config, err := pgxpool.ParseConfig(testservers.Postgres(t).Database(t))
		must(t, err)
		config.MaxConns = smallPoolSize
		pool, err := pgxpool.NewWithConfig(t.Context(), config)
		must(t, err)
		t.Cleanup(pool.Close)
		return smallPool{
			store: pgstore.New(pool, nil), setting: "pool_max_conns",
			handle: func(work func()) rheo.Handler {
				return handleInPgxTx(pool, func(context.Context, pgx.Tx, *rheo.Delivery, any) error { work(); return nil })
			},
			borrow: func(ctx context.Context) (func(), error) {
				conn, err := pool.Acquire(ctx)
				return func() { conn.Release() }, err
			},
		}
	},
	"PostgreSQL": func(t *testing.T) smallPool {
		t.Helper()
		open := func(db *sql.DB) *pgstore.Store { return pgstore.NewSQL(db, nil) }
		return openSmallSQL(t, "pgx", testservers.Postgres(t).Database(t), open)
	},
	"MySQL": func(t *testing.T) smallPool {
		t.Helper()
		server := testservers.MySQL(t)
		open := func(db *sql.DB) *mysqlstore.Store { return mysqlstore.New(db, nil) }
		return openSmallSQL(t, "mysql", server.DSN(server.CreateDatabase(t)), open)
	},
	"SQLite": func(t *testing.T) smallPool {
		t.Helper()
		open := func(db *sql.DB) *sqlitestore.Store { return sqlitestore.New(db, nil) }
		return openSmallSQL(t, "sqlite3", "file:"+t.TempDir()+"/rheo.db?_journal_mode=WAL", open)
	},
}

// logText collects a log.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) has(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), part)
}

func (p smallPool) createStream(t *testing.T, log *logText) *rheo.Stream {
	t.Helper()
	t.Cleanup(func() { _ = p.store.Close() })
	must(t, p.store.EnsureSchema(t.Context()))
	stream, err := rheo.New(p.store, &rheo.Options{Logger: slog.New(slog.NewTextHandler(log, nil))}).EnsureStream(t.Context(), "orders", nil)
	must(t, err)
	_, err = stream.Append(t.Context(), make([]rheo.Event, 20)...)
	must(t, err)
	return stream
}

func runUntilCleanup(t *testing.T, consumer *rheo.Consumer) {
	t.Helper()
	ended := make(chan error)
	go func() { ended <- consumer.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-ended) })
}

func TestHandlersLeaveOneConnectionFree(t *testing.T) {
	t.Parallel()
	for name, open := range smallPools {
		if name == "SQLite" {
			continue // its handlers run one at a time; see TestHandlersTakeTurnsOnSQLite
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log logText
			pool := open(t)
			stream := pool.createStream(t, &log)
			var begun atomic.Int64
			for _, name := range []string{"billing", "tax"} {
				group, err := stream.EnsureGroup(t.Context(), name, nil)
				must(t, err)
				handler := pool.handle(func() {
					begun.Add(1)
					<-t.Context().Done()
				})
				runUntilCleanup(t, rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{Concurrency: 4}))
			}
			advice := fmt.Sprintf("pool_size=%d needed_size=16 setting=%s", smallPoolSize, pool.setting)
			await.Within(t, time.Minute, "the log has "+advice, func() bool { return log.has(advice) && begun.Load() >= smallPoolSize-1 })
			if n := begun.Load(); n != smallPoolSize-1 {
				t.Fatalf("%d handlers have a connection of %d", n, smallPoolSize)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := stream.Group("tax").Info(ctx)
			must(t, err)
		})
	}
}

func TestTimeoutNamesTheFullPool(t *testing.T) {
	t.Parallel()
	for name, open := range smallPools {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log logText
			pool := open(t)
			stream := pool.createStream(t, &log)
			group, err := stream.EnsureGroup(t.Context(), "billing", nil)
			must(t, err)
			var borrowed []func()
			for range smallPoolSize {
				giveBack, err := pool.borrow(t.Context())
				must(t, err)
				borrowed = append(borrowed, sync.OnceFunc(giveBack))
				defer borrowed[len(borrowed)-1]() //nolint:gocritic // all at the end of the test
			}
			want := fmt.Sprintf("waiting for a connection of the pool, which has %d of %[1]d in use; raise %s", smallPoolSize, pool.setting)
			for call, run := range map[string]func(context.Context) error{
				"Append": func(ctx context.Context) error { _, err := stream.Append(ctx, rheo.Event{}); return err },
				"Info":   func(ctx context.Context) error { _, err := group.Info(ctx); return err },
			} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				err := run(ctx)
				cancel()
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s does not name the pool: %v", call, err)
				}
			}

			consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil)
			runUntilCleanup(t, consumer)
			await.Within(t, time.Minute, "Health names the pool", func() bool { return strings.Contains(fmt.Sprint(consumer.Health().Err), want) })
			await.Within(t, time.Minute, "the log names the pool", func() bool { return log.has("the pool has no free connection") && log.has(want) })
			for _, giveBack := range borrowed {
				giveBack()
			}
			await.Within(t, time.Minute, "the consumer is healthy", func() bool { return consumer.Health().Err == nil })
		})
	}
}
