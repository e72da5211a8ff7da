package mongostore

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
)

// Consumers normally move staged events within milliseconds. This file is for a stream whose consumers are all down.

const (
	// overdueAfter is how long a publisher leaves its staged events to the consumers.
	overdueAfter = time.Second
	// longestTransaction is MongoDB's default for transactionLifetimeLimitSeconds.
	longestTransaction = time.Minute
)

// overdueTimer makes a publisher move the staged events if no consumer does. Otherwise, a backlog would build up that a
// read-only user can't see, and that the next append would have to move first.
//
// The store doesn't learn when a transaction commits. The timer therefore fires again and again, at doubling intervals,
// until the latest transaction must have ended.
type overdueTimer struct {
	mu       sync.Mutex
	timer    *time.Timer
	firesAt  time.Time // zero unless the timer is running
	stagedAt time.Time
}

// noteStaged starts the stream's overdueTimer.
func (m *mongoStore) noteStaged(s *stream) {
	if m.options.Clock != nil { // a test's clock doesn't advance with the timer
		return
	}
	o := &s.overdue
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stagedAt = time.Now()
	if o.timer == nil {
		o.timer = time.AfterFunc(overdueAfter, func() { m.fireOverdue(s) })
	}
	if o.firesAt.IsZero() || time.Until(o.firesAt) > overdueAfter {
		o.reset(overdueAfter)
	}
}

// reset requires the caller to hold mu.
func (o *overdueTimer) reset(delay time.Duration) {
	o.firesAt = time.Now().Add(delay)
	o.timer.Reset(delay)
}

// stop reports whether the timer was running.
func (o *overdueTimer) stop() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.firesAt = time.Time{}
	return o.timer != nil && o.timer.Stop()
}

func (m *mongoStore) fireOverdue(s *stream) {
	o := &s.overdue
	o.mu.Lock()
	o.firesAt = time.Time{}
	age := time.Since(o.stagedAt)
	if age < longestTransaction && m.life.Context().Err() == nil {
		o.reset(max(age, overdueAfter))
	}
	o.mu.Unlock()
	if m.hubs.Stream(s.name).IsAwaited() { // this process has a consumer of its own
		return
	}
	m.life.Go(func() {
		const longestMove = 10 * time.Second
		ctx, cancel := context.WithTimeout(m.life.Context(), longestMove)
		defer cancel()
		m.moveOverdue(ctx, s)
	})
}

// moveBeforeClose stops the timers and makes their last moves, so that a short-lived publisher leaves nothing staged.
func (m *mongoStore) moveBeforeClose() {
	ctx, cancel := context.WithTimeout(m.life.Context(), overdueAfter)
	defer cancel()
	for cached := range m.streams.Values {
		s := cached.(*stream)
		if s.overdue.stop() {
			m.moveOverdue(ctx, s)
		}
	}
}

// moveOverdue moves the staged events, unless a consumer has the lease to do so. It ignores errors, because the next
// publisher, consumer or read moves the events too.
func (m *mongoStore) moveOverdue(ctx context.Context, s *stream) {
	found, err := m.hasCommittedStaged(ctx, s)
	if err != nil || !found {
		return
	}
	isLeased := bson.E{Key: "$expr", Value: operate("$gt", "$mover_until", "$$NOW")}
	err = m.collections.streams.FindOne(ctx, append(selectStream(s.name, s.log), isLeased)).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		_ = s.mover.MoveAll(ctx)
	}
}
