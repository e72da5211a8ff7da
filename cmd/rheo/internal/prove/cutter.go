package prove

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"syscall"
)

// `rheo prove` may run in production, so it must not disturb the server or the network. It makes its faults inside this
// process instead: it wraps its own connections, and closes one in the middle of a request.

const (
	// wantedCuts is the number of connections to cut during the campaign: the part of the proof that appends and consumes under faults.
	wantedCuts = 30
	// loginWrites is how many writes of each connection are never cut. A driver needs fewer for TLS and the login. Logins must
	// succeed, because a server may block a machine whose logins fail.
	loginWrites = 12
)

// cutter cuts connections of this process, each after a random number of requests.
type cutter struct{ cuts atomic.Int64 }

func (c *cutter) countCuts() int64 { return min(c.cuts.Load(), wantedCuts) }

func (c *cutter) wrapConn(conn net.Conn) net.Conn {
	return &cutConn{Conn: conn, cutter: c, lastWrite: loginWrites + 1 + rand.Int64N(40)}
}

// cutConn is a connection that will be cut. It loses either a request or its reply, and the driver cannot tell which.
type cutConn struct {
	net.Conn
	cutter    *cutter
	lastWrite int64 // the number of the write at which the connection is cut
	writes    atomic.Int64
	isCut     atomic.Bool
}

func (c *cutConn) Write(p []byte) (int, error) {
	if c.writes.Add(1) != c.lastWrite {
		return c.Conn.Write(p)
	}
	cut := c.cutter.cuts.Add(1)
	if cut > wantedCuts {
		return c.Conn.Write(p)
	}
	c.isCut.Store(true)
	if losesRequest := cut%3 == 0; losesRequest {
		return len(p), c.Close()
	}
	return c.Conn.Write(p)
}

// Read waits for the reply before it drops it, so that the server has really done the work.
func (c *cutConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.isCut.Load() {
		return n, err
	}
	_ = c.Close() // it may be closed already
	return 0, &net.OpError{Op: "read", Net: "tcp", Addr: c.RemoteAddr(), Err: syscall.ECONNRESET}
}
