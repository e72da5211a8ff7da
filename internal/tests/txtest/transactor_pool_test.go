package txtest_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	_ "github.com/mattn/go-sqlite3"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// backlog is a stream with unhandled events, and consumers whose handlers must never fail.
type backlog struct {
	groups []*rheo.Group
	calls  atomic.Int64
}

// startBacklog runs one group for each handler until the test ends.
func startBacklog(t *testing.T, client *rheo.Client, events int, handlers ...rheo.Handler) *backlog {
	t.Helper()
	sales, err := client.EnsureStream(t.Context(), "sales", nil)
	must(t, err)
	for i := range events {
		_, err := sales.Append(t.Context(), soldInCents.New(fmt.Sprint(i), i))
		must(t, err)
	}
	b := new(backlog)
	var consumers []*rheo.Consumer
	for i, handler := range handlers {
		group, err := sales.EnsureGroup(t.Context(), fmt.Sprint("group", i), &rheo.GroupConfig{Ordering: rheo.OrderingNone})
		must(t, err)
		b.groups = append(b.groups, group)
		consumers = append(consumers, rheo.NewConsumer(group, func(ctx context.Context, d *rheo.Delivery) error {
			b.calls.Add(1)
			err := handler(ctx, d)
			if err != nil {
				t.Errorf("a handler of %s failed: %v", d.Group, err)
			}
			return err
		}, nil))
	}
	ended := make(chan error)
	go func() { ended <- rheo.RunAll(t.Context(), consumers...) }()
	t.Cleanup(func() { must(t, <-ended) })
	return b
}

func (b *backlog) awaitEnd(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, group := range b.groups {
		must(t, group.WaitFor(ctx, rheo.End))
	}
}

func TestNineGORMGroupsOnTenConnections(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	const groups, connections = 9, 10
	events := tier.Size(30, 500)
	for name, open := range serverDatabases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			pool := d.drivers[0].openForTest(t, d.url)
			pool.SetMaxOpenConns(connections)
			pool.SetMaxIdleConns(connections)
			var s schemaStore
			if d.dialect == mysqlDialect {
				s = mysqlstore.New(pool, nil)
			} else {
				s = pgstore.NewSQL(pool, nil)
			}
			t.Cleanup(func() { must(t, s.Close()) })
			txs := rheo.NewTransactor(pool, beginGORM(d.openGORM(t, pool, gorm.Config{Logger: logger.Discard})), unwrapGORM)

			var begun atomic.Int64
			blocked, unblock := context.WithCancel(t.Context())
			defer unblock()
			handlers := make([]rheo.Handler, groups)
			for i := range handlers {
				handlers[i] = rheo.Route(soldInCents.Handle(rheo.InTx(txs, func(_ context.Context, tx *gorm.DB, d *rheo.Delivery, _ int) error {
					begun.Add(1)
					<-blocked.Done()
					return tx.Create(&effect{Test: t.Name(), ID: d.Group + d.ID}).Error // a second effect violates the primary key
				})))
			}
			renewals := &renewalRecorder{Store: s}
			b := startBacklog(t, rheo.New(renewals, nil), events, handlers...)

			// The handlers keep their connections until every group has renewed its leases on the remaining one.
			await.Until(t, "the handlers fill the pool", func() bool { return begun.Load() >= connections-1 })
			renewals.groups.Clear()
			for _, group := range b.groups {
				await.Until(t, group.Name()+" renews its leases", func() bool {
					if begun.Load() >= connections {
						t.Fatal("the handlers took every connection")
					}
					_, ok := renewals.groups.Load(group.Name())
					return ok
				})
			}
			unblock()
			b.awaitEnd(t)
			if calls, effects := int(b.calls.Load()), d.countEffects(t); calls != groups*events || effects != calls {
				t.Errorf("%d deliveries had %d effects, want %d of each", calls, effects, groups*events)
			}
		})
	}
}

// renewalRecorder records the groups that have renewed their leases.
type renewalRecorder struct {
	rheo.Store
	groups sync.Map
}

func (r *renewalRecorder) Unwrap() rheo.Store { return r.Store }

func (r *renewalRecorder) Renew(ctx context.Context, request store.RenewRequest) ([]error, error) {
	results, err := r.Store.Renew(ctx, request)
	if err == nil {
		r.groups.Store(request.Group, true)
	}
	return results, err
}

// Without a busy timeout, a handler would fail as soon as another one, or the store itself, has the write lock.
func TestHandlersTakeTurnsOnSQLite(t *testing.T) {
	t.Parallel()
	const events = 20
	type work = func(context.Context, *sql.Tx, *rheo.Delivery, int) error
	for name, newHandler := range map[string]func(*sql.DB, work) rheo.Handler{
		"inbox": inbox.HandleSQLTx[int],
		"InTx":  handleInSQLTx[int],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newSQLiteDatabase(t, "&_txlock=immediate&_busy_timeout=0")
			const connections = 4 // for the store's watcher and writer, one handler, and one to spare
			d.db.SetMaxOpenConns(connections)
			d.db.SetMaxIdleConns(connections)
			must(t, inbox.EnsureTable(t.Context(), d.db))
			write := func(ctx context.Context, tx *sql.Tx, delivery *rheo.Delivery, _ int) error {
				if _, err := d.Stream(delivery.Stream).Info(ctx); err != nil { // needs a free connection
					return err
				}
				_, err := tx.ExecContext(ctx, insertEffect, t.Name(), delivery.Group+delivery.ID)
				return err
			}
			first := newHandler(d.db, write)
			second := newHandler(d.db, write)
			startBacklog(t, d.Client, events, first, second).awaitEnd(t)
			if got := d.countEffects(t); got != 2*events {
				t.Errorf("%d effects, want %d", got, 2*events)
			}
		})
	}
}
