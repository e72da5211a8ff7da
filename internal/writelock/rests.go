package writelock

import "time"

// SQLite has no queue for its write lock. A connection that finds the lock taken retries later, about 50 times within
// the usual busy timeout of five seconds. The store's writer or the queue can keep the lock so busy that every retry
// would fail, so they rest between transactions. Idle time counts as rest, so a light load is never delayed.

const (
	// WriterWorkPerRest makes the store's writer leave the lock free for a sixth of the time.
	WriterWorkPerRest = 5
	// allowedDebt is how much rest may be postponed, so that a burst of 100 ms runs uninterrupted.
	allowedDebt = 20 * time.Millisecond
	// shortestRest avoids setting a timer after most short transactions.
	shortestRest = 2 * time.Millisecond
	// longestRest is long enough for every waiting connection to retry once.
	longestRest = 100 * time.Millisecond
)

// Rests tracks how long a writer must leave the lock free for other connections. The zero value is ready to use.
type Rests struct {
	restedAt time.Time // when the writer will have rested enough, if it does no more work
}

// AddWork records that the writer held the lock from start to end, which is workPerRest times as long as it must rest.
func (r *Rests) AddWork(start, end time.Time, workPerRest int) {
	debt := max(r.restedAt.Sub(start), 0) + end.Sub(start)/time.Duration(workPerRest)
	r.restedAt = end.Add(min(debt, allowedDebt+longestRest))
}

// Due returns how long the writer must wait before its next transaction.
func (r *Rests) Due(now time.Time) time.Duration {
	rest := r.restedAt.Sub(now.Add(allowedDebt))
	if rest < shortestRest {
		return 0
	}
	return rest
}
