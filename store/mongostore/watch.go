package mongostore

import (
	"context"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// To deliver events from other processes without waiting for the next poll, the store watches inserts into the log
// through a change stream and wakes the affected consumers. Notifications only reduce latency. Consumers keep polling,
// so no event is missed without them.

// Notify implements [store.Notifier].
func (m *mongoStore) Notify(stream string) (notifications <-chan struct{}, stop func()) {
	notifications, stop = m.hubs.Stream(stream).Watch()
	m.startListening()
	return notifications, stop
}

// NotifyGroup implements [store.GroupNotifier].
func (m *mongoStore) NotifyGroup(stream, group string) (notifications <-chan struct{}, stop func()) {
	notifications, stop = m.hubs.Stream(stream).WatchGroup(group, m.options.PollInterval)
	m.startListening()
	return notifications, stop
}

// startListening opens the change stream on the first call, and keeps reconnecting until the store is closed.
func (m *mongoStore) startListening() {
	if m.err == nil && !m.options.WithoutChangeStream {
		m.listening.Do(func() {
			failures := storekit.NewListenerLog(m.options.Logger)
			listen := func(ctx context.Context) error { return m.watchLog(ctx, failures) }
			m.life.Go(func() { failures.Reconnect(m.life.Context(), listen) })
		})
	}
}

// watchLog turns change stream events into notifications until the connection is lost.
func (m *mongoStore) watchLog(ctx context.Context, failures *storekit.FailureLog) error {
	supported, err := m.hasTransactions(ctx)
	if err != nil {
		return err
	}
	if !supported {
		return fmt.Errorf("%w: a single MongoDB server has no change streams", rheo.ErrUnsupported)
	}
	changes, err := m.collections.log.Watch(ctx, mongo.Pipeline{
		{{Key: "$match", Value: bson.D{{Key: "operationType", Value: "insert"}}}},
		{{Key: "$project", Value: bson.D{{Key: "fullDocument.stream", Value: 1}, {Key: "fullDocument.first", Value: 1}, {Key: "fullDocument.last", Value: 1}}}},
	})
	if err != nil {
		return err
	}
	defer func() { _ = changes.Close(context.WithoutCancel(ctx)) }()
	failures.NoteSuccess(ctx)
	m.isWatching.Store(true)
	defer m.isWatching.Store(false)
	m.hubs.WakeAll() // events may have arrived while we were disconnected
	for changes.Next(ctx) {
		var change struct {
			Commit commit `bson:"fullDocument"`
		}
		if err := changes.Decode(&change); err != nil {
			return err
		}
		m.hubs.Stream(streamOf(change.Commit.Stream)).Hear(change.Commit.Last - change.Commit.First + 1)
		if changes.RemainingBatchLength() == 0 { // fetching more costs a round trip, so wait until a consumer needs it
			m.hubs.WaitUntilNeeded(ctx)
		}
	}
	return changes.Err()
}
