package mongostore

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Two transactions that claim the same position in the log conflict, and MongoDB aborts one of them. AppendTx therefore
// only stages its events (tx_append.go), and a mover gives them their positions after the commit (staged_move.go).
// Whatever starts after the commit must find them in the log, so reads (staged_read.go) and appends (staged_marker.go)
// move them first.
//
// Staged events are stored among the scheduled events (schedule.go), as if they were overdue and already marked as moving.
// An event normally has a document of its own, whose _id makes two transactions with the same event conflict. But a
// document and its five index entries stay in the server's cache until the commit, which limits a transaction's size, so
// the events of a large call share documents, called batches. A batch has the _id of its first event, so two transactions
// that repeat the same call still conflict.

const (
	// maxUnbatchedEvents is the size of the largest call whose events each get a document.
	maxUnbatchedEvents = 5
	// maxBatchBytes limits a batch, unless it has only one event.
	maxBatchBytes = 1 << 20
)

// stagedHeader has the fields that the documents of single events and of batches have in common.
type stagedHeader struct {
	Key      string `bson:"_id"`
	Stream   string `bson:"stream"` // stream.log
	Place    string `bson:"place"`
	Version  string `bson:"version"`
	IsMoving bool   `bson:"moving"`
	// Log repeats Stream for the mover's index. If that index began with the stream field, MongoDB would consider it for
	// every query on scheduled events.
	Log string `bson:"staged"`
	// Arrival orders the documents. We insert it empty, and the server fills in its strictly increasing cluster time.
	Arrival bson.Timestamp `bson:"arrival"`
}

type singleDocument struct {
	Header stagedHeader `bson:",inline"`
	Name   string       `bson:"name"` // see stagedName
	Event  stagedEvent  `bson:",inline"`
}

// batchDocument can't be decoded by a process of schema version 2, because its name is an array. That keeps one that is
// still running from deleting a batch without having appended it.
type batchDocument struct {
	Header stagedHeader  `bson:",inline"`
	Names  []string      `bson:"name"` // in the same field, so that one index finds the IDs in both kinds of document
	Events []stagedEvent `bson:"batch"`
}

// stagedDocument is a singleDocument or a batchDocument that has been read.
type stagedDocument struct {
	Header stagedHeader  `bson:",inline"`
	Single stagedEvent   `bson:",inline"`
	Batch  []stagedEvent `bson:"batch"`
}

func (d *stagedDocument) listEvents() []stagedEvent {
	if d.Batch != nil {
		return d.Batch
	}
	return []stagedEvent{d.Single}
}

type stagedEvent struct {
	Partition int    `bson:"partition"`
	ID        string `bson:"id"`
	Event     entry  `bson:"event"`
}

// Staged events are due at the epoch, and their versions start with "!", which sorts before the UUIDs that scheduled
// events have as versions. An index that every database has can thus tell the two kinds apart.
var (
	afterStaged = storeparts.ScheduledPlace(time.Unix(0, 0), "#")
	isStaged    = bson.E{Key: "place", Value: bson.D{{Key: "$lt", Value: afterStaged}}}
	isNotStaged = bson.E{Key: "place", Value: bson.D{{Key: "$gt", Value: afterStaged}}}
)

// stagedName identifies an event ID within its partition. No scheduled event has a line feed in its name.
func stagedName(s *stream, partition int, id string) string {
	return "\n" + joinID(s.log, partition, id)
}

func newStagedHeader(s *stream, first *outgoingEvent) stagedHeader {
	version := "!" + bson.NewObjectID().Hex()
	return stagedHeader{
		Key: joinID(s.log, first.given.Key, stagedName(s, first.partition, first.id)), Stream: s.log,
		Place: storeparts.ScheduledPlace(time.Unix(0, 0), version), Version: version, IsMoving: true, Log: s.log,
	}
}

func newSingleDocuments(s *stream, events []*outgoingEvent) []singleDocument {
	documents := make([]singleDocument, len(events))
	for i, e := range events {
		d := &documents[i]
		d.Name = stagedName(s, e.partition, e.id)
		d.Event = stagedEvent{Partition: e.partition, ID: e.id, Event: e.given}
		d.Header = newStagedHeader(s, e)
	}
	return documents
}

// newBatchDocuments makes each batch small enough for one step of the mover.
func newBatchDocuments(s *stream, events []*outgoingEvent) (documents []*batchDocument) {
	var batch *batchDocument
	bytes := 0
	for _, e := range events {
		size := e.given.countBytes(e.id)
		if batch == nil || len(batch.Events) == storeparts.MaxMovedEvents || bytes+size > maxBatchBytes {
			batch = &batchDocument{Header: newStagedHeader(s, e)}
			documents = append(documents, batch)
			bytes = 0
		}
		batch.Names = append(batch.Names, stagedName(s, e.partition, e.id))
		batch.Events = append(batch.Events, stagedEvent{Partition: e.partition, ID: e.id, Event: e.given})
		bytes += size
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
