package programtest_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/mattn/go-sqlite3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
)

// This program writes to two databases: Alice's invoices are stored with the events, and Bob's in a database of his own.

func init() {
	programs = append(programs, program{
		name:    "sql writes to two databases",
		group:   rheo.GroupConfig{Ordering: rheo.OrderingKey},
		setUp:   func(s *shop) { s.tenant = startServer(s.t, onSQLite)(s.t) },
		handler: billEachTenant,
	})
}

func billEachTenant(p *process) rheo.Handler {
	txs := useSQL(p)
	billAlice := txs.inTx(txs.bill)
	billBob := inbox.HandleSQLTx(connectToTenant(p), func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, o order) error {
		if _, err := tx.ExecContext(ctx, insertInvoice, o.ID, o.Total); err != nil {
			return err
		}
		return p.charge(ctx)
	})
	return func(ctx context.Context, d *rheo.Delivery) error {
		if d.Key == "bob" {
			return billBob(ctx, d)
		}
		return billAlice(ctx, d)
	}
}

// connectToTenant opens a process's pool for Bob's database, which refuses the first connections if there is trouble.
func connectToTenant(p *process) *sql.DB {
	server := &tenantServer{dsn: p.tenant.dsn}
	if !p.forbidsWarning {
		server.refusalsLeft.Store(3)
	}
	db := sql.OpenDB(server)
	p.t.Cleanup(func() { must(p.t, db.Close()) })
	return db
}

// tenantServer is a [driver.Connector] that can refuse connections, which SQLite itself never does.
type tenantServer struct {
	dsn          string
	refusalsLeft atomic.Int64
}

func (*tenantServer) Driver() driver.Driver { return new(sqlite3.SQLiteDriver) }

func (s *tenantServer) Connect(context.Context) (driver.Conn, error) {
	if s.refusalsLeft.Add(-1) >= 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	return s.Driver().Open(s.dsn)
}
