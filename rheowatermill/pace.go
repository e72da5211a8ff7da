package rheowatermill

import (
	"context"
	"sync/atomic"
	"time"
)

// A subscription delivers one message at a time, so without prefetching it would wait for the store after every
// message. A prefetched message is leased, however, and unavailable to other subscribers. The subscription therefore
// prefetches about 100ms of work: 100 messages if each takes 1ms, and none if each takes a second.

const (
	prefetchTime = 100 * time.Millisecond
	// surplusTime is the longest that prefetched messages should wait. If the subscriber slows down beyond that, they
	// are released.
	surplusTime = time.Second
)

// pace decides how many messages a subscription prefetches.
type pace struct {
	prefetch   int64
	held       atomic.Int64  // messages that are buffered or being handled
	perMessage atomic.Int64  // average handling time as a time.Duration; 0 until first measured
	room       chan struct{} // wakes waitForRoom
}

func newPace(prefetch int) *pace {
	return &pace{prefetch: int64(prefetch), room: make(chan struct{}, 1)}
}

// countWanted returns how many messages to fetch now. It returns 0 until the buffer is half empty, because large
// fetches are more efficient.
func (p *pace) countWanted() int {
	enough := int64(1)
	if perMessage := p.perMessage.Load(); perMessage > 0 {
		enough += min(p.prefetch, int64(prefetchTime)/perMessage)
	}
	if held := p.held.Load(); held <= enough/2 {
		return int(min(enough-held, p.prefetch))
	}
	return 0
}

// waitForRoom blocks until more messages are wanted, and returns how many. It returns 0 if ctx is cancelled.
func (p *pace) waitForRoom(ctx context.Context) int {
	for {
		if wanted := p.countWanted(); wanted > 0 {
			return wanted
		}
		select {
		case <-p.room:
		case <-ctx.Done():
			return 0
		}
	}
}

func (p *pace) noteTime(took time.Duration) {
	const weight = 8
	average := int64(took)
	if before := p.perMessage.Load(); before > 0 {
		average = before + (average-before)/weight
	}
	p.perMessage.Store(max(1, average))
}

// isSurplus reports whether handling this many buffered messages would take longer than surplusTime.
func (p *pace) isSurplus(waiting int) bool {
	return time.Duration(int64(waiting)*p.perMessage.Load()) > surplusTime
}

// drop records that messages have been handled or released.
func (p *pace) drop(messages int) {
	p.held.Add(-int64(messages))
	if p.countWanted() > 0 {
		select {
		case p.room <- struct{}{}:
		default:
		}
	}
}
