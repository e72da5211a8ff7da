package mongostore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A read normally moves the staged events first. This file is for a reader who may not write.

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
