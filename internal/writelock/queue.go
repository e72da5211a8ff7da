package writelock

import (
	"slices"
	"sync"
	"time"
)

// A connection that finds SQLite's write lock taken sleeps, so with many writers the lock is often free while all of
// them are asleep. The transactions that Rheo begins on one pool therefore line up here, in order of arrival.
//
// The queue only saves time, and SQLite's lock still decides who writes. If a turn lasts too long, its holder may be
// hanging, or waiting for a transaction behind it. Until that turn ends, the queue lets everybody go to SQLite, where
// they meet the same fate as without a queue.

const (
	// longestWait is how long a turn may wait for the lock, which is enough to miss two gaps of another busy process.
	longestWait = 3*period + gap
	// longestHold is how long a turn may last once its transaction has begun.
	longestHold = time.Second
)

// queue is the line for the write lock. The zero value is ready to use.
type queue struct {
	mu     sync.Mutex
	places []*Place // the first one has its turn
	isOpen bool     // the turn has expired, and its holder is the only one left in places
}

// Place is a transaction's place in the queue. A nil Place is never ready, and leaving it does nothing.
type Place struct {
	queue       *queue
	ready       chan struct{}
	isDismissed bool        // a turn expired while this place was waiting; set before ready is closed
	expiry      *time.Timer // nil until the turn begins; guarded by queue.mu
}

func (q *queue) join() *Place {
	q.mu.Lock()
	defer q.mu.Unlock()
	p := &Place{queue: q, ready: make(chan struct{})}
	if q.isOpen {
		close(p.ready)
		return p
	}
	q.places = append(q.places, p)
	if len(q.places) == 1 {
		p.beginTurn()
	}
	return p
}

// beginTurn requires the caller to hold queue.mu.
func (p *Place) beginTurn() {
	p.expiry = time.AfterFunc(longestWait, p.expire)
	close(p.ready)
}

// Ready returns a channel that is closed when the transaction should ask SQLite for the lock.
func (p *Place) Ready() <-chan struct{} {
	if p == nil {
		return nil
	}
	return p.ready
}

// Leave gives up the place, whether or not its turn has come. Further calls do nothing.
func (p *Place) Leave() {
	if p == nil {
		return
	}
	q := p.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.places, p)
	if i < 0 {
		return
	}
	q.places = slices.Delete(q.places, i, i+1)
	if i > 0 {
		return
	}
	p.expiry.Stop()
	q.isOpen = false
	if len(q.places) > 0 {
		q.places[0].beginTurn()
	}
}

// expireAfter sets how much longer the turn may last.
func (p *Place) expireAfter(delay time.Duration) {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	if p.hasTurn() {
		p.expiry.Reset(delay)
	}
}

func (p *Place) expire() {
	q := p.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if !p.hasTurn() {
		return
	}
	for _, waiting := range q.places[1:] {
		waiting.isDismissed = true
		close(waiting.ready)
	}
	q.places = slices.Delete(q.places, 1, len(q.places))
	q.isOpen = true
}

// hasTurn requires the caller to hold queue.mu.
func (p *Place) hasTurn() bool {
	return len(p.queue.places) > 0 && p.queue.places[0] == p
}
