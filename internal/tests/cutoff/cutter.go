package cutoff

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// To cut a call off after its third command, something must count the commands. A Cutter sits in the connection, and
// takes each round trip for one command. At the chosen one it ends the call's context, and may also throw the answer
// away. It can let the other process, the rival, act just before.

// Cutter counts the commands of a process, and cuts a call off after one of them. Connect to a server with Dial. For a store without
// a server, call BeforeCommand and AfterCommand around each commit. The zero value is ready.
type Cutter struct {
	// IsExempt reports whether a request is the driver's own, which [RunFaults] then leaves alone. Optional.
	IsExempt func(request []byte) bool

	mu   sync.Mutex
	plan *plan // nil between calls

	breakpoint atomic.Pointer[breakpoint] // nil unless a call is to stop
	outage     atomic.Pointer[outage]     // nil unless the network is to fail
}

// plan says what happens during one call.
type plan struct {
	last        int // the command after which the call is cut off
	losesAnswer bool
	cancel      func() // ends the context of the call
	rival       func() error
	rivalAt     int // the command before which the rival acts

	sent, answered int
	rivalDone      chan struct{} // nil until the rival has begun
	rivalErr       error
}

func (c *Cutter) begin(p *plan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.plan = p
}

// end waits for the rival, and returns its error.
func (c *Cutter) end() error {
	c.mu.Lock()
	p := c.plan
	c.plan = nil
	c.mu.Unlock()
	if p.rivalDone == nil {
		return nil
	}
	<-p.rivalDone
	return p.rivalErr
}

// BeforeCommand lets the other process act, if the plan says so. If that waits for a lock of the call, the call goes on
// after a moment. Each order of the two is right, so the speed of the machine decides only which one is tested.
func (c *Cutter) BeforeCommand() {
	const patience = 25 * time.Millisecond
	c.passBreakpoint()
	if done := c.startRival(); done != nil {
		select {
		case <-done:
		case <-time.After(patience):
		}
	}
}

// startRival counts a command. It returns nil unless the rival begins now.
func (c *Cutter) startRival() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.plan
	if p == nil {
		return nil
	}
	p.sent++
	if p.rival == nil || p.sent != p.rivalAt {
		return nil
	}
	p.rivalDone = make(chan struct{})
	go func() {
		defer close(p.rivalDone)
		p.rivalErr = p.rival()
	}()
	return p.rivalDone
}

// AfterCommand ends the context of the call if the command was its last one. If it returns an error, the call must get that in place of the answer.
func (c *Cutter) AfterCommand() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.plan
	if p == nil || p.answered == p.sent { // the command is from before the call
		return nil
	}
	p.answered++
	if p.answered != p.last {
		return nil
	}
	p.cancel()
	if p.losesAnswer {
		return context.Canceled // after an error of the network, drivers wait before they use the server again
	}
	return nil
}

// Dial opens a connection on which each round trip is a command.
func (c *Cutter) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if c.isDown() {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &cutConn{Conn: conn, cutter: c}, nil
}

type cutConn struct {
	net.Conn
	cutter *Cutter
	waits  atomic.Bool            // for the first bytes of an answer
	outage atomic.Pointer[outage] // set once this connection has met the fault
}

func (c *cutConn) Write(b []byte) (int, error) {
	if !c.waits.Swap(true) {
		c.cutter.BeforeCommand()
		if c.beginRequest(b) {
			_ = c.Close() // the driver notices when it reads
			return len(b), nil
		}
	}
	return c.Conn.Write(b)
}

func (c *cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if o := c.outage.Load(); o != nil {
		return c.breakReply(o, n)
	}
	if n == 0 || !c.waits.Swap(false) {
		return n, err
	}
	if lost := c.cutter.AfterCommand(); lost != nil {
		_ = c.Close() // the call gets the first error
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: lost}
	}
	return n, err
}
