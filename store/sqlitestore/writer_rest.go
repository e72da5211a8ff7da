package sqlitestore

import "time"

// SQLite has no queue for its write lock. A connection that finds the lock taken retries later, about 50 times within
// the usual busy timeout of five seconds. Consumers with a backlog can keep the writer so busy that every retry would
// fail, so the writer rests between transactions. Idle time counts as rest, so a light load is never delayed.

const (
	// workPerRest leaves the lock free for a sixth of the time.
	workPerRest = 5
	// allowedDebt is how much rest may be postponed, so that a burst of 100 ms runs uninterrupted.
	allowedDebt = 20 * time.Millisecond
	// shortestRest avoids setting a timer after most short transactions.
	shortestRest = 2 * time.Millisecond
	// longestRest is long enough for every waiting connection to retry once.
	longestRest = 100 * time.Millisecond
)

// rests tracks how long the writer must leave the lock free for other connections.
type rests struct {
	restedAt time.Time // when the writer will have rested enough, if it does no more work
}

// addWork records that the writer held the lock from start to end.
func (r *rests) addWork(start, end time.Time) {
	debt := max(r.restedAt.Sub(start), 0) + end.Sub(start)/workPerRest
	r.restedAt = end.Add(min(debt, allowedDebt+longestRest))
}

// due returns how long the writer must wait before its next transaction.
func (r *rests) due(now time.Time) time.Duration {
	rest := r.restedAt.Sub(now.Add(allowedDebt))
	if rest < shortestRest {
		return 0
	}
	return rest
}
