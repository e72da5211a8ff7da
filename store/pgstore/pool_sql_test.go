package pgstore_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// openSQL returns a store on a pool of database/sql with a single connection.
func openSQL(t *testing.T, connector driver.Connector) (*sql.DB, *pgstore.Store) {
	t.Helper()
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(1)
	s := pgstore.NewSQL(db, &pgstore.Options{PollInterval: 2 * patience}) // only notifications are fast enough
	t.Cleanup(func() { _, _ = s.Close(), db.Close() })
	return db, s
}

// wrappedConnector hides the connections of pgx, as a driver that adds tracing does.
type wrappedConnector struct {
	driver.Connector
	wrap func(driver.Conn) driver.Conn
}

func (c wrappedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	return c.wrap(conn), err
}

type foreignConn struct{ driver.Conn }

type tracedConn struct{ driver.Conn }

func (c tracedConn) Raw() driver.Conn { return c.Conn }

func TestOnePoolOfDatabaseSQL(t *testing.T) {
	t.Parallel()
	d, ctx := newDatabase(t, pgstore.Options{}), t.Context()
	d.createStream(t, "orders", 2, "g")
	connector := stdlib.GetConnector(*d.pool.Config().ConnConfig)
	db, s := openSQL(t, connector)
	orders := rheo.New(s, nil).Stream("orders")
	hints, stop := s.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	d.commitEvents(t, d.Stream("orders"), rheo.Event{Payload: []byte("7")})
	waitForHint(t, "a commit of another process", hints)

	receiver := rheo.NewReceiver(orders.Group("g"), nil)
	defer receiver.Close()
	deliveries, err := receiver.Receive(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	err = rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, n int) error {
		return orders.AppendTx(ctx, pgstore.SQLTx(tx), rheo.Event{Payload: rheo.JSON(n + 1)})
	}))(ctx, deliveries[0])
	if err == nil {
		deliveries, err = receiver.Receive(ctx, 1)
	}
	if err != nil || string(deliveries[0].Payload) != "8" {
		t.Fatalf("the event of the handler: %v, %v", deliveries, err)
	}

	db, s = openSQL(t, connector)
	if _, err := db.ExecContext(ctx, "SET default_transaction_read_only = on"); err != nil {
		t.Fatal(err)
	}
	orders = rheo.New(s, nil).Stream("orders")
	checkError(t, "a connection that can only read", errorOf(orders.Append(ctx, rheo.Event{})), rheo.ErrUnavailable)
	if err := errorOf(orders.Append(ctx, rheo.Event{})); err != nil {
		t.Errorf("the pool has kept the connection: %v", err)
	}

	_, s = openSQL(t, wrappedConnector{connector, func(c driver.Conn) driver.Conn { return tracedConn{c} }})
	if err := s.Ping(ctx); err != nil {
		t.Errorf("with tracing: %v", err)
	}
	_, s = openSQL(t, wrappedConnector{connector, func(c driver.Conn) driver.Conn { return foreignConn{c} }})
	checkError(t, "another driver", s.Ping(ctx), rheo.ErrInvalid, "foreignConn", `the driver "pgx"`)
	checkError(t, "no pool", pgstore.NewSQL(nil, nil).Ping(ctx), rheo.ErrInvalid, "pool")
}

// cancelInTx is a tracer that ends a context as soon as a round trip leaves a transaction open.
type cancelInTx struct {
	beforeCommit
	cancel context.CancelFunc
}

func (cancelInTx) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (cancelInTx) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}

func (c cancelInTx) TraceBatchEnd(_ context.Context, conn *pgx.Conn, _ pgx.TraceBatchEndData) {
	if conn.PgConn().TxStatus() == 'T' {
		c.cancel()
	}
}

func TestCancelledCallLeavesNoTransactionInThePool(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	d.createStream(t, "orders", 1, "g")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	config := d.pool.Config().ConnConfig
	config.Tracer = cancelInTx{beforeCommit: func() {}, cancel: cancel}
	db, s := openSQL(t, stdlib.GetConnector(*config))
	_, err := s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{1}, Limit: 1}) // takes two round trips
	checkError(t, "a cancelled call", err, context.Canceled)
	if n := db.Stats().OpenConnections; n != 0 {
		t.Errorf("the pool has kept %d connections with an open transaction", n)
	}
}
