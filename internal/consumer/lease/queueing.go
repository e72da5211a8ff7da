package lease

import "time"

// A transactional handler may have to queue for a connection, or for SQLite's write lock, before it can start its work.
// That wait says nothing about the event, so it counts neither towards HandlerTimeout nor as a slow call.

// queueing adds up the waits of a lease's handler. Lease.mu guards it.
type queueing struct {
	depth int // waits can nest: waiting for the write lock may include waiting for a connection
	since time.Time
	ended time.Duration // total before since
}

// BeginQueueing notes that the handler is queueing for the database until it calls end.
func (l *Lease) BeginQueueing() (end func()) {
	l.addQueueing(1)
	return func() { l.addQueueing(-1) }
}

func (l *Lease) addQueueing(change int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queueing = queueing{depth: l.queueing.depth + change, since: time.Now(), ended: l.queueing.total()}
}

func (q *queueing) total() time.Duration {
	if q.depth == 0 {
		return q.ended
	}
	return q.ended + time.Since(q.since)
}

// TimeQueued returns how long the handler has queued for the database so far.
func (l *Lease) TimeQueued() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queueing.total()
}

// TimeWorked is like TimeSinceBegin, without the time that the handler has queued for the database.
func (l *Lease) TimeWorked() time.Duration { return l.TimeSinceBegin() - l.TimeQueued() }
