package cutoff

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"
)

// Fault says how the network fails at one command of a call.
type Fault string

// The first three faults are brief, so the process can reconnect at once. After the others, it cannot reconnect until
// the call has returned.
const (
	RequestLost     Fault = "the request is lost"
	ReplyLost       Fault = "the reply is lost"
	HalfReplyLost   Fault = "half of the reply is lost"
	DownAtRequest   Fault = "the network goes down before the request arrives"
	DownBeforeReply Fault = "the network goes down before the reply arrives"
	DownAfterReply  Fault = "the network goes down after the reply"
	Killed          Fault = "the process is killed before the reply arrives"
)

func (f Fault) isBrief() bool { return f == RequestLost || f == ReplyLost || f == HalfReplyLost }

// An outage is a fault that is planned for one call.
type outage struct {
	fault  Fault
	left   atomic.Int64 // commands left until the fault
	cancel func()       // cancels the call's context
}

func (o *outage) hasBegun() bool { return o.left.Load() <= 0 }

func (c *Cutter) isDown() bool {
	o := c.outage.Load()
	return o != nil && o.hasBegun() && !o.fault.isBrief()
}

// beginRequest counts a command, and reports whether its request is lost.
func (c *cutConn) beginRequest(request []byte) (isLost bool) {
	o := c.cutter.outage.Load()
	if o == nil || c.cutter.IsExempt != nil && c.cutter.IsExempt(request) {
		return false
	}
	left := o.left.Add(-1)
	if left > 0 || left < 0 && o.fault.isBrief() {
		return false
	}
	c.outage.Store(o)
	return left < 0 || o.fault == RequestLost || o.fault == DownAtRequest
}

// breakReply closes the connection, and returns how many of the n bytes read should still reach the driver.
func (c *cutConn) breakReply(o *outage, n int) (int, error) {
	_ = c.Close() // it may already be closed
	switch {
	case o.fault == Killed:
		o.cancel()
		return 0, &net.OpError{Op: "read", Net: "tcp", Err: context.Canceled}
	case o.fault == DownAfterReply && n > 0:
		return n, nil
	case o.fault == HalfReplyLost && n > 1:
		return n / 2, nil
	}
	return 0, io.EOF
}

// SyscallConn lets a pool notice that an idle connection is closed before it sends the next request.
func (c *cutConn) SyscallConn() (syscall.RawConn, error) {
	return c.Conn.(syscall.Conn).SyscallConn()
}
