package mongostore

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// Two transactions that claim the same position in the log conflict, and MongoDB aborts one of them. AppendTx therefore
// only stages its events (tx_append_staged.go), and a mover gives them their positions after the commit (staged_move.go).
// Whatever starts after the commit must find them in the log, so reads (staged_read.go) and appends (staged_marker.go)
// move them first.
//
// A staged event is stored as a scheduled event that is overdue and already marked as moving (schedule.go). Releases
// that don't know about staging therefore still deliver it, although their appends can overtake it.

type stagedDocument struct {
	Scheduled scheduledDocument `bson:",inline"`
	// Log repeats Scheduled.Stream for the mover's index. If that index began with the stream field, MongoDB would
	// consider it for every query on scheduled events.
	Log string `bson:"staged"`
	// Arrival orders the events. We insert it empty, and the server fills in its strictly increasing cluster time.
	Arrival bson.Timestamp `bson:"arrival"`
}

// Staged events are due at the epoch, and their versions start with "!", which sorts before the UUIDs that scheduled
// events have as versions. An index that every database has can thus tell the two kinds apart.
var (
	afterStaged = storekit.ScheduledPlace(time.Unix(0, 0), "#")
	isStaged    = bson.E{Key: "place", Value: bson.D{{Key: "$lt", Value: afterStaged}}}
	isNotStaged = bson.E{Key: "place", Value: bson.D{{Key: "$gt", Value: afterStaged}}}
)

// stagedName identifies an event ID within its partition. No scheduled event has a line feed in its name.
func stagedName(s *stream, e *outgoingEvent) string { return "\n" + joinID(s.log, e.partition, e.id) }

// newStagedDocuments keeps the events' order. The versions start with the time, because older releases sort by them.
func newStagedDocuments(s *stream, events []*outgoingEvent, now time.Time) []stagedDocument {
	call := strconv.FormatInt(newToken(), 36)
	documents := make([]stagedDocument, len(events))
	for i, e := range events {
		name := stagedName(s, e)
		version := fmt.Sprintf("!%018d-%s-%04d", now.UnixMicro(), call, i)
		documents[i] = stagedDocument{Log: s.log, Scheduled: scheduledDocument{
			Key: scheduledKey(s, &rheo.ScheduledEvent{Name: name, Event: rheo.Event{Key: e.given.Key}}), Stream: s.log,
			Place: storekit.ScheduledPlace(time.Unix(0, 0), version), Version: version, Name: name,
			Partition: e.partition, ID: e.id, Event: e.given, IsMoving: true,
		}}
	}
	return documents
}

// hasCommittedStaged reports whether any committed event is still staged.
func (m *mongoStore) hasCommittedStaged(ctx context.Context, s *stream) (bool, error) {
	ctx, end, err := m.beginCausalReads(ctx)
	if err != nil {
		return false, err
	}
	defer end()
	return m.hasStaged(ctx, s)
}

// hasStaged reports whether the session or transaction in ctx sees any staged event.
func (m *mongoStore) hasStaged(ctx context.Context, s *stream) (bool, error) {
	cursor, err := m.latestScheduled().Find(ctx, bson.D{{Key: "stream", Value: s.log}, isStaged},
		options.Find().SetLimit(1).SetProjection(bson.D{{Key: "_id", Value: 0}, {Key: "place", Value: 1}}))
	if err != nil {
		return false, m.readError(ctx, err)
	}
	found := cursor.RemainingBatchLength() > 0
	return found, m.readError(ctx, cursor.Close(ctx))
}

// latestScheduled has the local read concern, because a new primary's majority reads can miss the last commits that the
// old primary confirmed.
func (m *mongoStore) latestScheduled() *mongo.Collection {
	return m.collections.scheduled.Clone(options.Collection().SetReadConcern(readconcern.Local()))
}

// beginCausalReads returns a context with a causally consistent session, in which each read sees at least what the one
// before it saw. Call end after the last read.
//
// A sharded cluster may confirm a commit before every shard has applied it, as early 5.0 releases always do. Only a
// read with a cluster time waits for such a commit, so there the session starts with the earliest possible time.
func (m *mongoStore) beginCausalReads(ctx context.Context) (_ context.Context, end func(), err error) {
	server, err := m.describeServer(ctx)
	if err != nil {
		return nil, nil, err
	}
	session, err := m.database.Client().StartSession(options.Session().SetCausalConsistency(true))
	if err != nil {
		return nil, nil, m.readError(ctx, err)
	}
	if server.isSharded() {
		_ = session.AdvanceOperationTime(&bson.Timestamp{T: 1}) // fails only for a session that has ended
	}
	return mongo.NewSessionContext(ctx, session), func() { session.EndSession(ctx) }, nil
}
