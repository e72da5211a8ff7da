package mongostore

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// A step of the mover reads the oldest staged events, appends them, and deletes their documents. It takes no lock, so a
// mover that is killed blocks nobody. If a step is repeated, or two processes run it at once, the append recognizes the
// events by their IDs. schedule.go explains why that also holds while retention removes IDs from the log.

// moveStaged blocks until the events of all transactions that committed before the call are in the log.
func (m *mongoStore) moveStaged(ctx context.Context, s *stream) error {
	found, err := m.hasCommittedStaged(ctx, s)
	if err != nil || !found {
		return err
	}
	return s.mover.MoveAll(ctx)
}

// stagedMove moves one stream's staged events into the log. Its storeparts.Mover runs only one step at a time.
type stagedMove struct {
	store  *mongoStore
	stream *stream
	lease  moverLease
	// limit is how many documents a step reads. It follows their recent size, so that a step doesn't download hundreds of
	// batches to move one.
	limit int
}

func (m *mongoStore) newMover(s *stream) *storeparts.Mover {
	move := &stagedMove{store: m, stream: s, lease: moverLease{token: newToken()}, limit: storeparts.MaxMovedEvents}
	return storeparts.NewMover(&m.life, m.hubs.Stream(s.name).Hub(), move.step)
}

// step is a [storeparts.MoveStep].
func (p *stagedMove) step(ctx context.Context, wait bool) (storeparts.Moved, error) {
	m := p.store
	needsLease := !wait && !store.AllowsPending(ctx) // the step runs in the background, not for a call
	if needsLease && p.lease.isTaken() {
		return storeparts.Moved{IsBusy: true}, nil
	}
	reading, end, err := m.beginCausalReads(ctx)
	if err != nil {
		return storeparts.Moved{}, err
	}
	defer end()
	scheduled := m.collections.scheduled
	if wait { // find even the latest commit, so that the scan below waits until a majority has it
		scheduled = m.latestScheduled()
	}
	newest, err := m.readNewestStaged(reading, scheduled, p.stream)
	if err != nil || newest.IsZero() {
		return storeparts.Moved{}, err
	}
	if needsLease {
		err := m.acquireMoverLease(ctx, p.stream, &p.lease)
		if err != nil || !p.lease.isOurs {
			return storeparts.Moved{IsBusy: true}, err
		}
	}
	documents, err := p.readOldest(reading, newest)
	if err != nil || len(documents) == 0 {
		return storeparts.Moved{Newest: serialOf(newest)}, err
	}
	return p.moveDocuments(ctx, documents, serialOf(newest), wait)
}

// moveDocuments is idempotent, so an interrupted move is reported like an interrupted read.
func (p *stagedMove) moveDocuments(ctx context.Context, documents []stagedDocument, newest int64, wait bool) (storeparts.Moved, error) {
	m := p.store
	err := m.appendStaged(ctx, p.stream, documents)
	switch {
	case errors.Is(err, errMovedMeanwhile) && !wait:
		return storeparts.Moved{IsBusy: true}, nil
	case errors.Is(err, errMovedMeanwhile): // all we know is that the events before ours are in the log
		return storeparts.Moved{Last: serialOf(documents[0].Header.Arrival) - 1, Newest: newest}, nil
	case errors.Is(err, rheo.ErrAmbiguous):
		// Keep only the text, because a wrapped cause would still match ErrAmbiguous.
		return storeparts.Moved{}, m.readError(ctx, fmt.Errorf("cannot move the events of committed transactions to the log: %s", err.Error()))
	case err != nil:
		return storeparts.Moved{}, err
	}
	return storeparts.Moved{Last: serialOf(documents[len(documents)-1].Header.Arrival), Newest: newest}, nil
}

// serialOf converts an arrival time to a number with the same order.
func serialOf(arrival bson.Timestamp) int64 {
	const incrementBits = 31 // the server limits the increment to an int32
	return int64(arrival.T)<<incrementBits | int64(arrival.I)
}

// readNewestStaged returns when the newest staged event arrived, or zero if there is none. It takes the collection so
// that the caller can choose the read concern.
func (m *mongoStore) readNewestStaged(ctx context.Context, scheduled *mongo.Collection, s *stream) (bson.Timestamp, error) {
	onlyArrival := bson.D{{Key: "_id", Value: 0}, {Key: "arrival", Value: 1}}
	last := options.FindOne().SetSort(bson.D{{Key: "arrival", Value: -1}}).SetProjection(onlyArrival)
	var newest stagedHeader
	err := scheduled.FindOne(ctx, bson.D{{Key: "staged", Value: s.log}}, last).Decode(&newest)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return bson.Timestamp{}, nil
	}
	return newest.Arrival, m.readError(ctx, err)
}

// readOldest returns the events for one step. It reads only what a majority has confirmed, because a failover
// could roll back any other transaction.
//
// A scan doesn't read a single snapshot. It could pass the event of an open transaction, which then commits, and go on
// to find the event of a transaction that came afterwards. The scan therefore stops at the event that was the newest
// before it began.
func (p *stagedMove) readOldest(ctx context.Context, newest bson.Timestamp) (oldest []stagedDocument, err error) {
	m := p.store
	inOrder := options.Find().SetSort(bson.D{{Key: "arrival", Value: 1}}).SetLimit(-int64(p.limit)) // negative for a single reply
	cursor, err := m.collections.scheduled.Find(ctx, selectStagedUntil(p.stream, newest), inOrder.SetBatchSize(int32(p.limit)))
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	defer func() { _ = cursor.Close(ctx) }() // a single reply leaves no cursor on the server
	var size storeparts.Size
	for size.Events < storeparts.MaxMovedEvents && size.Bytes < storeparts.MaxMovedBytes && cursor.Next(ctx) {
		var d stagedDocument
		if err := cursor.Decode(&d); err != nil {
			return nil, m.readError(ctx, err)
		}
		oldest = append(oldest, d)
		size.Events += len(d.listEvents())
		size.Bytes += len(cursor.Current)
	}
	if len(oldest) > 0 {
		p.limit = max(1, storeparts.MaxMovedEvents*len(oldest)/size.Events)
	}
	return oldest, m.readError(ctx, cursor.Err())
}

func selectStagedUntil(s *stream, newest bson.Timestamp) bson.D {
	return bson.D{{Key: "staged", Value: s.log}, {Key: "arrival", Value: bson.D{{Key: "$lte", Value: newest}}}}
}

// appendStaged appends the events and deletes their documents. If another event has taken an event's ID, it is too late
// to refuse it, because its transaction has committed. Such an event is reported and dropped.
func (m *mongoStore) appendStaged(ctx context.Context, s *stream, documents []stagedDocument) error {
	var events []rheo.Event
	var keys, versions []string
	for i := range documents {
		d := &documents[i]
		keys = append(keys, d.Header.Key)
		versions = append(versions, d.Header.Version)
		for _, e := range d.listEvents() {
			events = append(events, e.Event.toEvent(s.name, e.Partition, 0, e.ID))
		}
	}
	filter := withVersions(keys, versions) // ignores the mark, which earlier releases removed after a conflict
	a, err := m.newMove(ctx, s, events, filter, len(documents))
	if err == nil {
		a.followsStaged = true
		a.dropsConflicts = true
		err = a.runMove(ctx)
	}
	isRefused := errors.Is(err, rheo.ErrConflict) || errors.Is(err, rheo.ErrInvalid)
	if isRefused && len(documents) > 1 { // two of the documents conflict, or they are too large for one commit
		half := len(documents) / 2
		if err := m.appendStaged(ctx, s, documents[:half]); err != nil {
			return err
		}
		return m.appendStaged(ctx, s, documents[half:])
	}
	if err != nil {
		return err
	}
	for _, e := range a.dropped {
		m.reportDrop(ctx, s, e)
	}
	_, err = m.collections.scheduled.DeleteMany(ctx, filter)
	return m.readError(ctx, err)
}

// OnDrop implements [store.DropNotifier].
func (m *mongoStore) OnDrop(report func(context.Context, store.DroppedEvent)) {
	m.onDrop.Store(&report)
}

func (m *mongoStore) reportDrop(ctx context.Context, s *stream, e *outgoingEvent) {
	report := m.onDrop.Load()
	if report != nil {
		(*report)(ctx, store.DroppedEvent{Stream: s.name, Partition: e.partition, ID: e.id, Type: e.given.Type})
	}
}
