package prove

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"syscall"
)

// `rheo prove` may run against production, so it must not disturb the server or the network. Instead it injects faults
// inside this process, by wrapping its own connections and closing them in the middle of a request.

const (
	// wantedCuts is how many connections the campaign cuts. A third lose a request, and the others a reply.
	wantedCuts = 30
	// loginWrites is how many initial writes of a connection are never cut, which is enough for TLS and authentication.
	// Logins must succeed, because a server may block a host after failed logins.
	loginWrites = 12
)

// cutter cuts each connection after a random number of writes.
type cutter struct{ cuts atomic.Int64 }

func (c *cutter) countCuts() int64 { return min(c.cuts.Load(), wantedCuts) }

func (c *cutter) wrapConn(conn net.Conn) net.Conn {
	return &cutConn{Conn: conn, cutter: c, lastWrite: loginWrites + 1 + rand.Int64N(40)}
}

// A cutConn loses either a request or its reply, and the driver can't tell which.
type cutConn struct {
	net.Conn
	cutter    *cutter
	lastWrite int64 // the write at which the connection is cut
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

// Read waits for the reply before dropping it, to make sure that the server has done the work.
func (c *cutConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.isCut.Load() {
		return n, err
	}
	_ = c.Close() // it may already be closed
	return 0, &net.OpError{Op: "read", Net: "tcp", Addr: c.RemoteAddr(), Err: syscall.ECONNRESET}
}
