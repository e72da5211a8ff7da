package mysqlstore_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
)

// lostNetwork ends the calls on all connections, but the server does not learn of it. It then refuses new connections until isDown is false.
type lostNetwork struct {
	isDown  atomic.Bool
	refused atomic.Int64

	mutex sync.Mutex
	conns []*net.TCPConn
}

// unclosedConn stays open at the server.
type unclosedConn struct{ net.Conn }

func (unclosedConn) Close() error { return nil }

func (n *lostNetwork) dial(ctx context.Context, address string) (net.Conn, error) {
	if n.isDown.Load() {
		n.refused.Add(1)
		return nil, net.ErrClosed
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	n.mutex.Lock()
	defer n.mutex.Unlock()
	n.conns = append(n.conns, conn.(*net.TCPConn))
	return unclosedConn{conn}, nil
}

func (n *lostNetwork) forEachConn(do func(*net.TCPConn) error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	for _, conn := range n.conns {
		_ = do(conn)
	}
}

// A statement waits for a row when the network is lost. If it stayed, it would get the row later, and keep it until wait_timeout.
func TestAbandonedStatementEndsAfterAnOutage(t *testing.T) {
	for _, call := range []string{"Append", "AckTx"} {
		t.Run(call, func(t *testing.T) {
			dsn := newDatabase(t)
			direct := newProcess(t, dsn, nil)
			var network lostNetwork
			mysql.RegisterDialContext("lost", network.dial)
			t.Cleanup(func() { network.forEachConn((*net.TCPConn).Close) })
			p := newProcessWithoutRows(t, strings.Replace(dsn, "tcp(", "lost(", 1)+"?innodb_lock_wait_timeout=86400", nil)
			p.appendTo(0)
			leases := p.fetchLeases(1)
			p.db.SetMaxIdleConns(0)
			holder := beginTx(t, direct.db)
			execSQL(t, holder, "UPDATE rheo_partitions p, rheo_ledgers l SET p.last_seq = p.last_seq, l.version = l.version")

			result := make(chan error, 1)
			if call == "Append" {
				go func() { result <- <-p.startAppend(t.Context(), 0, 1) }()
			} else {
				tx := beginTx(t, p.db)
				go func() { result <- p.ackInTx(tx, leases) }()
			}
			direct.waitForStatement("FOR UPDATE", "")
			network.isDown.Store(true)
			network.forEachConn((*net.TCPConn).CloseRead)
			if call == "Append" {
				checkError(t, <-result, onServer(rheo.ErrAmbiguous, rheo.ErrUnavailable), "") // MariaDB has got the commit, too
			} else {
				checkError(t, <-result, rheo.ErrUnavailable, "")
			}
			await.Within(t, patience, "the store looks for the statement", func() bool { return network.refused.Load() > 0 })
			network.isDown.Store(false)
			await.Within(t, patience, "the statement has ended", func() bool {
				return queryValue[int](t, direct.db, "SELECT COUNT(*) FROM information_schema.processlist "+
					"WHERE db = DATABASE() AND id <> CONNECTION_ID() AND info LIKE '%FOR UPDATE%'") == 0
			})
		})
	}
}
