package consumertest

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"io/fs"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// refusingDatabase is an emptyDatabase that refuses connections until upAt.
type refusingDatabase struct {
	emptyDatabase
	refusal  error
	upAt     time.Time
	refusals atomic.Int64
}

var errConnectionRefused = &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}

func (d *refusingDatabase) Connect(ctx context.Context) (driver.Conn, error) {
	if time.Now().Before(d.upAt) {
		d.refusals.Add(1)
		return nil, d.refusal
	}
	return d.emptyDatabase.Connect(ctx)
}

// refuseFor returns a pool whose server refuses connections from now on, for the given time.
func refuseFor(outage time.Duration) *sql.DB {
	return sql.OpenDB(&refusingDatabase{refusal: errConnectionRefused, upAt: time.Now().Add(outage)})
}

func inEmptyTx(db *sql.DB, work rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		return storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error { return work(ctx, d) })
	}
}

func TestRefusedConnectionCostsNoAttempt(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, outage := range []time.Duration{2 * time.Second, 20 * time.Minute} {
		for name, options := range map[string]*rheo.ConsumerOptions{
			"defaults":      nil,
			"IgnoreOutages": {IgnoreOutages: true},
			"short timeout": {HandlerTimeout: time.Second},
		} {
			t.Run(outage.String()+"/"+name, func(t *testing.T) {
				t.Parallel()
				if outage > time.Minute && options != nil {
					tier.Long(t)
				}
				withStore(t, plain, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
					server := &refusingDatabase{refusal: errConnectionRefused, upAt: time.Now().Add(outage)}
					db := sql.OpenDB(server)
					defer db.Close()
					b.append(numbered("e", 200)...)
					seen := newCalls()
					defer b.start(inEmptyTx(db, seen.of(succeed)), options).stop()
					b.pass(outage)
					const mostPerSecond = 10 * 3 // ten handlers that back off
					if server.refusals.Load() > int64(outage.Seconds()+1)*mostPerSecond {
						b.t.Errorf("%d connections were refused in %v", server.refusals.Load(), outage)
					}
					isWarning := func(line string) bool { return strings.Contains(line, "handlers cannot get a connection") }
					if !slices.ContainsFunc(b.logs.at(slog.LevelWarn, "error"), isWarning) {
						b.t.Error("the log does not mention the refusals")
					}
					b.pass(5 * time.Minute)
					b.expectLag(0)
					expectEqual(b.t, "dead letters", b.deadLetters(), nil)
					if len(seen.list()) != 200 {
						b.t.Errorf("%d calls, want 200", len(seen.list()))
					}
				})
			})
		}
	}
}

// Each order has its own key and all have one type, so the circuit breaker can't tell the tenants apart.
func TestRefusingDatabaseDelaysNoOtherEvents(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		const (
			outage   = 3 * time.Minute
			interval = 250 * time.Millisecond
		)
		healthy := sql.OpenDB(emptyDatabase{})
		defer healthy.Close()
		refusing := refuseFor(outage)
		defer refusing.Close()
		var late, tries atomic.Int64
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			if d.Sequence%4 == 0 {
				tries.Add(1)
				return inEmptyTx(refusing, succeed)(ctx, d)
			}
			if time.Since(d.Timestamp) > time.Second {
				late.Add(1)
			}
			return inEmptyTx(healthy, succeed)(ctx, d)
		}, nil).stop()
		for _, key := range numbered("order", int(outage/interval)) {
			b.appendWithKey(key, key)
			b.pass(interval)
		}
		b.pass(outage / 4)
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
		if late.Load() > 0 {
			b.t.Errorf("%d events of the healthy database were late", late.Load())
		}
		const mostPerSecond = 20 // however many events are waiting
		if tries.Load() > int64(outage.Seconds())*mostPerSecond {
			b.t.Errorf("the refused events were tried %d times in %v", tries.Load(), outage)
		}
	})
}

type tooManyConnectionsError struct{}

func (tooManyConnectionsError) Error() string    { return "sorry, too many clients already" }
func (tooManyConnectionsError) SQLState() string { return "53300" }

// limitedDatabase is an emptyDatabase that accepts a fixed number of connections, and refuses all later ones.
type limitedDatabase struct {
	emptyDatabase
	connectionsLeft atomic.Int64
	roundTrip       func()
}

func (d *limitedDatabase) Connect(ctx context.Context) (driver.Conn, error) {
	if d.connectionsLeft.Add(-1) < 0 {
		d.roundTrip()
		return nil, tooManyConnectionsError{}
	}
	return d.emptyDatabase.Connect(ctx)
}

func TestConnectionLimitLeavesNoConnectionIdle(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		const (
			connections = 5
			events      = 1000
			work        = 50 * time.Millisecond
		)
		server := &limitedDatabase{roundTrip: func() { b.pass(3 * time.Millisecond) }}
		server.connectionsLeft.Store(connections)
		db := sql.OpenDB(server)
		defer db.Close()
		db.SetMaxIdleConns(connections)
		b.appendKeys(events, events)
		defer b.start(inEmptyTx(db, func(context.Context, *rheo.Delivery) error {
			b.pass(work)
			return nil
		}), nil).stop()
		b.pass(events * work / connections * 3 / 2)
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), nil)
	})
}

// The jobs are long, so the pool rarely hands out a connection, although all that it has are working.
func TestConnectionLimitFailsNoEventOfADrain(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		const events = 10
		server := &limitedDatabase{roundTrip: func() { b.pass(3 * time.Millisecond) }}
		server.connectionsLeft.Store(5)
		db := sql.OpenDB(server)
		defer db.Close()
		db.SetMaxIdleConns(5)
		b.appendKeys(events, events)
		handler := inEmptyTx(db, func(context.Context, *rheo.Delivery) error {
			b.pass(3 * time.Second)
			return nil
		})
		result, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		if err != nil || result.Failed > 0 {
			b.t.Errorf("Drain returned %+v, %v", result, err)
		}
		b.expectLag(0)
	})
}

// The server runs, but its only connection belongs to the application, so waiting for it would hold up other events.
func TestHandlerDoesNotWaitForTheApplicationsConnection(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{}, func(b *testbed) {
		server := &limitedDatabase{roundTrip: func() {}}
		server.connectionsLeft.Store(1)
		db := sql.OpenDB(server)
		defer db.Close()
		conn, err := db.Conn(b.t.Context())
		if err != nil {
			b.t.Fatal(err)
		}
		defer conn.Close()
		b.appendKeys(1, 1)
		var calls atomic.Int64
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			start := time.Now()
			err := inEmptyTx(db, succeed)(ctx, d)
			if time.Since(start) > time.Second {
				b.t.Errorf("the handler has waited for %v", time.Since(start))
			}
			calls.Add(1)
			return err
		}, nil).stop()
		b.pass(15 * time.Second)
		if calls.Load() == 0 {
			b.t.Error("the handler has never returned")
		}
	})
}

func TestOtherErrorsOfBeginCostAnAttempt(t *testing.T) {
	t.Parallel()
	withStore(t, plain, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		noTenant := &fs.PathError{Op: "open", Path: "tenant.json", Err: syscall.ENOENT}
		db := sql.OpenDB(&refusingDatabase{refusal: noTenant, upAt: time.Now().Add(time.Hour)})
		defer db.Close()
		b.append("refused", "late")
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "late" {
				<-ctx.Done()
			}
			return inEmptyTx(db, succeed)(ctx, d)
		}, &rheo.ConsumerOptions{HandlerTimeout: time.Second}).stop()
		b.pass(5 * time.Second)
		if len(b.deadLetters()) != 2 {
			b.t.Errorf("the dead letters are %v, want both events", b.deadLetters())
		}
	})
}

func TestRepeatedBeginKeepsNoConnection(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		db := sql.OpenDB(emptyDatabase{})
		defer db.Close()
		failLate := func(ctx context.Context, options *sql.TxOptions) (*sql.Tx, error) {
			_, err := db.BeginTx(ctx, options) // cancelling ctx rolls it back
			return nil, cmp.Or(err, error(errConnectionRefused))
		}
		txs := rheo.NewTransactor(db, failLate, nil)
		b.append("e")
		defer b.start(func(ctx context.Context, d *rheo.Delivery) error { return txs.Run(ctx, nil, d) }, nil).stop()
		b.pass(5 * time.Second)
		if db.Stats().InUse > 1 {
			b.t.Errorf("%d connections are in use", db.Stats().InUse)
		}
	})
}

func TestHangingTransactionFreesItsSlot(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]func(*sql.DB){
		"turn": dbpool.TakeTurns,
		"slot": func(db *sql.DB) { db.SetMaxOpenConns(2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withPlainStore(t, func(b *testbed) {
				db := sql.OpenDB(emptyDatabase{})
				defer db.Close()
				limit(db)
				end := make(chan struct{})
				defer close(end)
				handler := inEmptyTx(db, func(_ context.Context, d *rheo.Delivery) error {
					if d.ID == "hangs" {
						<-end
					}
					return nil
				})
				detached := func(ctx context.Context, d *rheo.Delivery) error { return handler(context.WithoutCancel(ctx), d) }
				run := b.start(detached, &rheo.ConsumerOptions{HandlerTimeout: time.Second})
				b.append("hangs")
				b.pass(time.Minute)
				b.append(numbered("good", 20)...)
				b.pass(15 * time.Second)
				if b.info().Unfinished != 1 {
					b.t.Errorf("%d events are unfinished, want only the one that hangs", b.info().Unfinished)
				}
				run.stop()
				b.pass(time.Second)
				if db.Stats().InUse != 0 {
					b.t.Errorf("%d connections are still in use", db.Stats().InUse)
				}
			})
		})
	}
}
