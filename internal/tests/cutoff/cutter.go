package cutoff

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A Cutter wraps the connection and counts each round trip as one command. At the chosen command, it cancels the call's
// context and may also drop the reply. Just before that, it can let the other process, the rival, act.

// Cutter counts a process's commands, and cuts a call off after one of them. Connect to a server through Dial, or, for
// a store without a server, call BeforeCommand and AfterCommand around each commit. The zero value is ready to use.
type Cutter struct {
	// IsExempt reports whether a request is internal to the driver, in which case [RunFaults] leaves it alone.
	// Optional.
	IsExempt func(request []byte) bool

	mu   sync.Mutex
	plan *plan // nil between calls

	breakpoint atomic.Pointer[breakpoint] // set by StopAt
	outage     atomic.Pointer[outage]     // set by RunFaults during a call
}

type plan struct {
	last        int // the command after which the call is cut off
	losesAnswer bool
	cancel      func() // cancels the call's context
	rival       func() error
	rivalAt     int // the command before which the rival acts

	sent, answered int
	rivalDone      chan struct{} // nil until the rival has started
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

// BeforeCommand starts the rival if the plan calls for it at this command. Because the rival may block on a lock that
// the call holds, BeforeCommand waits for it only briefly. Either order is correct, so the machine's speed only decides
// which order gets tested.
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

// startRival counts a command, and returns nil unless the rival starts at that command.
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

// AfterCommand cancels the call's context if this was the last planned command. If it returns an error, hand that error
// to the call instead of the reply.
func (c *Cutter) AfterCommand() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.plan
	if p == nil || p.answered == p.sent { // the command was sent before the call started
		return nil
	}
	p.answered++
	if p.answered != p.last {
		return nil
	}
	p.cancel()
	if p.losesAnswer {
		return context.Canceled // drivers would back off after a network error
	}
	return nil
}

// Dial opens a connection on which each round trip counts as a command.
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
	waits  atomic.Bool            // a request was sent, and its reply hasn't started yet
	outage atomic.Pointer[outage] // set once the fault has hit this connection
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
		_ = c.Close()
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: lost}
	}
	return n, err
}
