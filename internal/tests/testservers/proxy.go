package testservers

import (
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy stands before a server on a TCP port. It counts round trips, delays them, and loses
// connections in ways that networks do.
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
	conns    map[net.Conn]*atomic.Bool // whether the connection was there when the network went silent
	restored chan struct{}             // closed unless the network is silent
	closed   bool
}

// NewProxy starts one for the test.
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
		_ = listener.Close() // accept ends
		p.EndSilence()
		p.mu.Lock()
		p.closed = true
		p.mu.Unlock()
		p.Cut()
		p.running.Wait()
	})
	return p
}

// URL is the server's URL, led through the proxy.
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

// Trips is how often, so far, a client has sent something after it had received
// something: its round trips.
func (p *Proxy) Trips() int64 { return p.trips.Load() }

// Bytes is how many bytes the proxy has passed so far, in both directions.
func (p *Proxy) Bytes() int64 { return p.bytes.Load() }

// BetweenTrips makes the call. Whenever a round trip begins meanwhile, it holds the request back and calls look, on another goroutine. So look
// sees the server as others do while the messages of the call cross the network.
func (p *Proxy) BetweenTrips(look func(), call func()) {
	p.between.Store(&look)
	defer p.between.Store(nil)
	call()
}

// MoveTo leads new connections to another server, as a name does after a failover. The others stay where they are.
func (p *Proxy) MoveTo(target string) { p.target.Store(&target) }

// CountConns returns how many connections lead to the server.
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

// Cut loses every connection.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
}

// Swallow says whether what clients send still reaches the server, but its
// answers are lost, and the connection with them.
func (p *Proxy) Swallow(yes bool) { p.swallow.Store(yes) }

// Refuse says whether new connections are lost at once. Refuse(false) also ends what CutAt has begun.
func (p *Proxy) Refuse(yes bool) {
	p.cut.Store(nil)
	p.refuse.Store(yes)
}

// cut says in which round trip the connection is lost, and whether the request reaches the server.
type cut struct {
	trip         int64
	afterRequest bool
}

// CutAt loses the connection in the nth round trip from now on: before the request reaches the server, or after it, but before the reply
// reaches the client. Then the proxy refuses new connections until you call Refuse(false).
func (p *Proxy) CutAt(nth int64, afterRequest bool) {
	p.cut.Store(&cut{p.trips.Load() + nth, afterRequest})
}

// isCut reports whether the connection is lost now.
func (p *Proxy) isCut(afterRequest bool) bool {
	c := p.cut.Load()
	if c == nil || c.afterRequest != afterRequest || c.trip != p.trips.Load() {
		return false
	}
	p.refuse.Store(true)
	return true
}

// Silence makes the network lose everything, without closing a connection. The connections of this moment stay silent forever, as
// after a failover to another machine. Those that clients open from now on work after EndSilence.
func (p *Proxy) Silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.restored = make(chan struct{})
	for _, silent := range p.conns {
		silent.Store(true)
	}
}

// EndSilence ends what Silence has begun.
func (p *Proxy) EndSilence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.restored:
	default:
		close(p.restored)
	}
}

// addConn adds a connection that Cut closes. It returns a channel that is closed when there is a network.
func (p *Proxy) addConn(conn net.Conn, silent *atomic.Bool) (restored <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = silent
	if p.closed || p.refuse.Load() { // a Cut may have missed it since it was accepted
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

// serveClient forwards one connection in both directions.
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

// forwardBytes copies until one side is gone, or pass says to lose the connection. It drops everything if the connection is silent.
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
