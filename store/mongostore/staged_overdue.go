package mongostore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Consumers normally move staged events within milliseconds. This file is for two other cases: a stream whose consumers
// are all down, and a reader who may not write.

// overdueAfter is how long a publisher leaves its staged events to the consumers.
const overdueAfter = time.Second

// moveIfOverdue makes the publisher move the staged events if no consumer does. Otherwise, a backlog would build up that
// a read-only monitor can't see, and that the next append would have to move first.
func (m *mongoStore) moveIfOverdue(s *stream) {
	if m.options.Clock != nil { // a test's clock doesn't advance with the timer
		return
	}
	isWaiting := s.awaitsOverdue.Swap(true)
	if isWaiting {
		return
	}
	m.life.Go(func() {
		select {
		case <-time.After(overdueAfter):
		case <-m.life.Context().Done():
		}
		s.awaitsOverdue.Store(false)
		const longestMove = 10 * time.Second
		ctx, cancel := context.WithTimeout(m.life.Context(), longestMove)
		defer cancel()
		_ = m.moveOverdue(ctx, s) // after a failure, the next publisher, consumer or read moves the events
	})
}

// moveOverdue moves the staged events, unless a consumer has the lease to do so.
func (m *mongoStore) moveOverdue(ctx context.Context, s *stream) error {
	isLeased := bson.E{Key: "$expr", Value: operate("$gt", "$mover_until", "$$NOW")}
	err := m.collections.streams.FindOne(ctx, append(selectStream(s.name, s.log), isLeased)).Err()
	if !errors.Is(err, mongo.ErrNoDocuments) {
		return m.readError(ctx, err)
	}
	return m.moveStaged(ctx, s)
}

// isReadOnly reports whether a write failed because our user may only read, or our client is tied to a secondary.
func (m *mongoStore) isReadOnly(ctx context.Context, err error) bool {
	server, isServer := errors.AsType[mongo.ServerError](err)
	if isServer && server.HasErrorCode(codeNotWritablePrimary) {
		reply, err := m.runHello(ctx)
		return err == nil && !reply.IsPrimary
	}
	return isUnauthorized(err)
}

// awaitOtherMover waits for another process to move the events that are staged now. If none does, it fails, because an
// export or a lag without those events would look complete.
func (m *mongoStore) awaitOtherMover(ctx context.Context, s *stream) error {
	if store.AllowsPending(ctx) {
		return nil
	}
	newest, err := m.readNewestStaged(ctx, m.collections.scheduled, s)
	if err != nil {
		return err
	}
	var delay backoff
	for end := time.Now().Add(3 * overdueAfter); time.Now().Before(end); {
		err := m.collections.scheduled.FindOne(ctx, selectStagedUntil(s, newest)).Err()
		if errors.Is(err, mongo.ErrNoDocuments) {
			return nil
		}
		if err != nil {
			return m.readError(ctx, err)
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: committed events are waiting for their sequence numbers; start a consumer, or read the stream once "+
		"as a user who may write to the primary", rheo.ErrUnavailable)
}
