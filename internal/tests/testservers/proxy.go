package testservers

import (
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy is a TCP proxy in front of a server. It counts and delays round trips, and simulates network failures.
type Proxy struct {
	target   atomic.Pointer[string]
	listener net.Listener
	trips    atomic.Int64
	bytes    atomic.Int64
	delay    atomic.Int64
	swallow  atomic.Bool
	refuse   atomic.Bool
	cut      atomic.Pointer[cut]
	between  atomic.Pointer[func()]
	running  sync.WaitGroup

	mu       sync.Mutex
	conns    map[net.Conn]*atomic.Bool // true for a connection that Silence has black-holed
	restored chan struct{}             // closed unless the network is silent
	closed   bool
}

// NewProxy starts a proxy that runs until the test ends.
func NewProxy(tb testing.TB, target string) *Proxy {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // it is done at once
	if err != nil {
		tb.Fatal(err)
	}
	p := &Proxy{listener: listener, conns: make(map[net.Conn]*atomic.Bool), restored: make(chan struct{})}
	p.MoveTo(target)
	close(p.restored)
	p.running.Go(p.acceptConnections)
	tb.Cleanup(func() {
		_ = listener.Close() // ends acceptConnections
		p.EndSilence()
		p.mu.Lock()
		p.closed = true
		p.mu.Unlock()
		p.Cut()
		p.running.Wait()
	})
	return p
}

// URL rewrites the server's URL to go through the proxy.
func (p *Proxy) URL(tb testing.TB, server string) string {
	tb.Helper()
	u, err := url.Parse(server)
	if err != nil {
		tb.Fatal(err)
	}
	u.Host = p.Address()
	return u.String()
}

// Address returns the TCP address of the proxy.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Trips returns the number of round trips so far, counted whenever a client sends data after having received some.
func (p *Proxy) Trips() int64 { return p.trips.Load() }

// Bytes returns the number of bytes forwarded so far, in both directions.
func (p *Proxy) Bytes() int64 { return p.bytes.Load() }

// BetweenTrips runs call. At the start of each round trip, it holds the request back and calls look on another
// goroutine, so that look sees the server as other clients would between the call's messages.
func (p *Proxy) BetweenTrips(look func(), call func()) {
	p.between.Store(&look)
	defer p.between.Store(nil)
	call()
}

// MoveTo sends new connections to another server, like a DNS change after a failover. Existing connections are
// unaffected.
func (p *Proxy) MoveTo(target string) { p.target.Store(&target) }

// CountConns returns the number of open connections to target.
func (p *Proxy) CountConns(target string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if c.RemoteAddr().String() == target {
			n++
		}
	}
	return n
}

// Cut closes every connection.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
}

// Swallow turns the loss of replies on or off. While it is on, requests still reach the server, but the connection is
// closed instead of forwarding the reply.
func (p *Proxy) Swallow(yes bool) { p.swallow.Store(yes) }

// Refuse sets whether new connections are closed immediately. It also cancels any CutAt.
func (p *Proxy) Refuse(yes bool) {
	p.cut.Store(nil)
	p.refuse.Store(yes)
}

type cut struct {
	trip         int64
	afterRequest bool
}

// CutAt closes the connection during the nth round trip from now, either before the request reaches the server or, with
// afterRequest, before the reply reaches the client. The proxy then refuses new connections until you call
// Refuse(false).
func (p *Proxy) CutAt(nth int64, afterRequest bool) {
	p.cut.Store(&cut{p.trips.Load() + nth, afterRequest})
}

func (p *Proxy) isCut(afterRequest bool) bool {
	c := p.cut.Load()
	if c == nil || c.afterRequest != afterRequest || c.trip != p.trips.Load() {
		return false
	}
	p.refuse.Store(true)
	return true
}

// Silence drops all traffic without closing any connection. Existing connections stay silent forever, as after a
// failover to another machine, while new ones start working after EndSilence.
func (p *Proxy) Silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.restored = make(chan struct{})
	for _, silent := range p.conns {
		silent.Store(true)
	}
}

// EndSilence lets the connections opened since Silence proceed.
func (p *Proxy) EndSilence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.restored:
	default:
		close(p.restored)
	}
}

// addConn registers a connection for Cut. The returned channel is closed unless the network is silent.
func (p *Proxy) addConn(conn net.Conn, silent *atomic.Bool) (restored <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = silent
	if p.closed || p.refuse.Load() { // a concurrent Cut may have missed this connection
		_ = conn.Close()
	}
	return p.restored
}

func (p *Proxy) acceptConnections() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		if p.refuse.Load() {
			_ = client.Close()
			continue
		}
		p.running.Go(func() { p.serveClient(client) })
	}
}

func (p *Proxy) serveClient(client net.Conn) {
	silent := new(atomic.Bool)
	<-p.addConn(client, silent)
	server, err := net.Dial("tcp", *p.target.Load()) //nolint:noctx // it is on this machine
	if err != nil {
		_ = client.Close()
		return
	}
	p.addConn(server, silent)
	var answered atomic.Bool
	p.running.Go(func() {
		p.forwardBytes(client, server, silent, func() bool {
			if answered.Swap(false) {
				p.trips.Add(1)
				if look := p.between.Load(); look != nil {
					(*look)()
				}
			}
			return !p.isCut(false)
		})
	})
	p.forwardBytes(server, client, silent, func() bool {
		answered.Store(true)
		return !p.swallow.Load() && !p.isCut(true)
	})
}

// forwardBytes copies data until either side closes or pass returns false. On a silent connection, it discards the data
// instead.
func (p *Proxy) forwardBytes(from, to net.Conn, silent *atomic.Bool, pass func() bool) {
	defer func() {
		_ = from.Close()
		_ = to.Close()
		p.mu.Lock()
		delete(p.conns, from)
		delete(p.conns, to)
		p.mu.Unlock()
	}()
	out := &delayedWriter{to: to}
	defer out.flush()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if silent.Load() {
			n = 0
		}
		if n > 0 && !pass() {
			return
		}
		if n > 0 {
			p.bytes.Add(int64(n))
			if err := out.write(buffer[:n], time.Duration(p.delay.Load())); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}
