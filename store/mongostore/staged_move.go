package mongostore

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// A step of the mover reads the oldest staged events, appends them, and deletes their documents. It takes no lock, so a
// mover that is killed blocks nobody. If a step is repeated, or two processes run it at once, the append recognizes the
// events by their IDs. schedule.go explains why that also holds while retention removes IDs from the log.

// moveStaged blocks until the events of all transactions that committed before the call are in the log.
func (m *mongoStore) moveStaged(ctx context.Context, s *stream) error {
	found, err := m.hasStaged(ctx, s)
	if err != nil || !found {
		return m.readError(ctx, err)
	}
	return s.mover.MoveAll(ctx)
}

func (m *mongoStore) newMover(s *stream) *storekit.Mover {
	return storekit.NewMover(&m.life, m.hubs.Stream(s.name).Hub(), func(ctx context.Context, wait bool) (storekit.Moved, error) {
		return m.moveOldest(ctx, s, wait)
	})
}

// moveOldest is a [storekit.MoveStep]. It is idempotent, so an interrupted step is reported like an interrupted read.
func (m *mongoStore) moveOldest(ctx context.Context, s *stream, wait bool) (storekit.Moved, error) {
	documents, newest, err := m.readOldestStaged(ctx, s)
	if err != nil || len(documents) == 0 {
		return storekit.Moved{}, m.readError(ctx, err)
	}
	err = m.appendStaged(ctx, s, documents)
	switch {
	case errors.Is(err, errMovedMeanwhile) && !wait:
		return storekit.Moved{IsBusy: true}, nil
	case errors.Is(err, errMovedMeanwhile): // all we know is that the events before ours are in the log
		return storekit.Moved{Last: documents[0].serial() - 1, Newest: newest.serial()}, nil
	case errors.Is(err, rheo.ErrAmbiguous):
		// Keep only the text, because a wrapped cause would still match ErrAmbiguous.
		return storekit.Moved{}, m.readError(ctx, fmt.Errorf("cannot move the events of committed transactions to the log: %s", err.Error()))
	case err != nil:
		return storekit.Moved{}, err
	}
	return storekit.Moved{Last: documents[len(documents)-1].serial(), Newest: newest.serial()}, nil
}

// readOldestStaged returns the events for one step, and the newest staged event. The error comes straight from the
// driver.
//
// A scan doesn't read a single snapshot. It could pass the event of an open transaction, which then commits, and go on
// to find the event of a transaction that came afterwards. The scan therefore stops at the event that was the newest
// before it began.
//
// The scan must return only what a majority has confirmed, because a failover could roll back any other transaction.
// Sharing a causally consistent session with the first read makes it wait until the newest event is confirmed.
func (m *mongoStore) readOldestStaged(ctx context.Context, s *stream) (oldest []stagedDocument, newest stagedDocument, err error) {
	session, err := m.database.Client().StartSession(options.Session().SetCausalConsistency(true))
	if err != nil {
		return nil, newest, err
	}
	defer session.EndSession(ctx)
	ctx = mongo.NewSessionContext(ctx, session)

	inStream := bson.E{Key: "staged", Value: s.log}
	latest := m.collections.scheduled.Clone(options.Collection().SetReadConcern(readconcern.Local()))
	onlyArrival := bson.D{{Key: "_id", Value: 0}, {Key: "arrival", Value: 1}}
	last := options.FindOne().SetSort(bson.D{{Key: "arrival", Value: -1}}).SetProjection(onlyArrival)
	err = latest.FindOne(ctx, bson.D{inStream}, last).Decode(&newest)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, newest, nil
	}
	if err != nil {
		return nil, newest, err
	}

	upToNewest := bson.E{Key: "arrival", Value: bson.D{{Key: "$lte", Value: newest.Arrival}}}
	inOrder := options.Find().SetSort(bson.D{{Key: "arrival", Value: 1}}).SetLimit(-storekit.MaxMovedEvents) // negative for a single reply
	cursor, err := m.collections.scheduled.Find(ctx, bson.D{inStream, upToNewest}, inOrder.SetBatchSize(storekit.MaxMovedEvents))
	if err != nil {
		return nil, newest, err
	}
	defer func() { _ = cursor.Close(ctx) }() // a single reply leaves no cursor on the server
	for bytes := 0; bytes < storekit.MaxMovedBytes && cursor.Next(ctx); bytes += len(cursor.Current) {
		var d stagedDocument
		if err := cursor.Decode(&d); err != nil {
			return nil, newest, err
		}
		oldest = append(oldest, d)
	}
	return oldest, newest, cursor.Err()
}

// appendStaged appends the events and deletes their documents. If another event has taken an event's ID, it is too late
// to refuse it, because its transaction has committed. Such an event is reported and dropped.
func (m *mongoStore) appendStaged(ctx context.Context, s *stream, documents []stagedDocument) error {
	events := make([]rheo.Event, len(documents))
	marked := make([]rheo.ScheduledEvent, len(documents))
	for i := range documents {
		d := &documents[i].Scheduled
		events[i] = d.Event.toEvent(s.name, d.Partition, 0, d.ID)
		marked[i] = rheo.ScheduledEvent{Name: d.Name, Version: d.Version, Event: events[i]}
	}
	a, err := m.newMove(ctx, s, events, marked)
	if err == nil {
		a.followsStaged = true
		err = a.runMove(ctx)
	}
	isRefused := errors.Is(err, rheo.ErrConflict) || errors.Is(err, rheo.ErrInvalid)
	switch {
	case isRefused && len(documents) > 1: // one of the events conflicts, or they are too large for one commit
		half := len(documents) / 2
		if err := m.appendStaged(ctx, s, documents[:half]); err != nil {
			return err
		}
		return m.appendStaged(ctx, s, documents[half:])
	case errors.Is(err, rheo.ErrConflict):
		m.reportDrop(ctx, &events[0])
	case err != nil:
		return err
	}
	_, err = m.collections.scheduled.DeleteMany(ctx, selectVersions(s, marked))
	return m.readError(ctx, err)
}

// OnDrop implements [store.DropNotifier].
func (m *mongoStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	m.onDrop.Store(&report)
}

func (m *mongoStore) reportDrop(ctx context.Context, e *rheo.Event) {
	report := m.onDrop.Load()
	if report != nil {
		(*report)(ctx, store.DroppedEvent{Stream: e.Stream, Partition: e.Partition, ID: e.ID, Type: e.Type})
	}
}
