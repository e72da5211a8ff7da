package mongostore

import (
	"context"
	"errors"
	"math"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// No single command can remove all of a stream's documents, and other processes may still be appending to the stream. A
// deletion therefore consists of idempotent steps that any process can finish:
//
//  1. Insert a deletion document that records what is being deleted.
//  2. Remove the stream's document, which frees its name.
//  3. End each partition with a closing commit, which blocks further appends.
//  4. Remove the groups and the events.
//  5. An hour later, when no process has the stream cached, remove the closing commits and the deletion document.

// deletion records that a stream or group is being deleted, so that another process can finish the job.
type deletion struct {
	ID         string        `bson:"_id"`                // stream.log, or a newline followed by the group's ID
	Stream     string        `bson:"stream,omitempty"`   // the stream's name; empty when deleting a group
	GroupKey   string        `bson:"key,omitempty"`      // groupDocument.Key
	GroupID    bson.ObjectID `bson:"group_id,omitempty"` // groupDocument.ID
	Partitions int           `bson:"partitions"`
	At         int64         `bson:"at"`             // Unix microseconds
	Done       bool          `bson:"done,omitempty"` // only the closing commits are left
}

const (
	// closedLast is the Last value that marks a closing commit. Each partition of a deleted stream ends with such a
	// commit, so that a process that is unaware of the deletion cannot append.
	closedLast = math.MaxInt64
	// closedFor is how long closing commits are kept. Processes cache a stream for at most half as long.
	closedFor = time.Hour
)

// chooseLog returns streamDocument.Log for a new stream. The result is empty, which stands for the name itself, unless
// a deleted stream with that name is still being cleaned up.
func (m *mongoStore) chooseLog(ctx context.Context, name string) (string, error) {
	err := m.collections.deletions.FindOne(ctx, bson.D{{Key: "_id", Value: name}}).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return "", nil
	}
	return name + "\n" + bson.NewObjectID().Hex(), m.readError(ctx, err)
}

// DeleteStream implements [rheo.Store].
func (m *mongoStore) DeleteStream(ctx context.Context, name string) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	s, err := m.findStream(ctx, name)
	return m.deleteFound(ctx, name, err, func() *deletion { return &deletion{ID: s.log, Stream: name, Partitions: len(s.lasts)} })
}

// DeleteGroup implements [rheo.Store].
func (m *mongoStore) DeleteGroup(ctx context.Context, stream, name string) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	var g *group
	s, err := m.findStream(ctx, stream)
	if err == nil {
		g, err = m.findGroup(ctx, s, name)
	}
	return m.deleteFound(ctx, stream, err, func() *deletion { return newGroupDeletion(g) })
}

// deleteFound deletes the stream or group that newDeletion describes, unless its lookup failed with notFound. Earlier
// deletions are finished even if the lookup found nothing, so that an interrupted call can be retried.
func (m *mongoStore) deleteFound(ctx context.Context, stream string, notFound error, newDeletion func() *deletion) error {
	if notFound != nil && !errors.Is(notFound, rheo.ErrNotFound) {
		return notFound
	}
	if notFound == nil {
		if err := m.insertDeletion(ctx, newDeletion()); err != nil {
			return err
		}
	}
	if err := m.continueDeletions(ctx, math.MaxInt); err != nil {
		return markAmbiguous(err, true)
	}
	m.hubs.Stream(stream).Wake() // so that consumers notice the deletion
	if err := m.removeOrphans(ctx, m.orphans.RemoveAll); err != nil {
		return markAmbiguous(err, true)
	}
	return notFound
}

func newGroupDeletion(g *group) *deletion {
	return &deletion{ID: "\n" + g.id.Hex(), GroupKey: joinID(g.stream.log, g.name), GroupID: g.id, Partitions: g.plan.Partitions}
}

func (m *mongoStore) insertDeletion(ctx context.Context, d *deletion) error {
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	d.At = now.UnixMicro()
	if _, err := m.collections.deletions.InsertOne(ctx, d); err != nil && !onlyDuplicates(err) {
		return m.writeError(ctx, err)
	}
	return nil
}

// continueDeletions works on all unfinished deletions, removing at most maxSteps batches of commits.
func (m *mongoStore) continueDeletions(ctx context.Context, maxSteps int) error {
	now, err := m.now(ctx)
	if err != nil {
		return err
	}
	expired := now.Add(-closedFor).UnixMicro()
	var all []deletion
	cursor, err := m.collections.deletions.Find(ctx, bson.D{{Key: "$or", Value: bson.A{
		bson.D{{Key: "done", Value: nil}}, bson.D{{Key: "at", Value: bson.D{{Key: "$lt", Value: expired}}}},
	}}})
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	if err != nil {
		return m.readError(ctx, err)
	}
	for i := range all {
		d := &all[i]
		switch {
		case d.Stream == "":
			err = m.removeGroup(ctx, d)
		case !d.Done:
			err = m.removeStream(ctx, d, &maxSteps)
		default:
			err = m.removeClosing(ctx, d)
		}
		if err != nil || maxSteps <= 0 {
			return err
		}
	}
	return nil
}

// removeGroup deletes a group's document and then its progress. Consumers find out because their ledgers are missing.
func (m *mongoStore) removeGroup(ctx context.Context, d *deletion) error {
	if _, err := m.collections.groups.DeleteOne(ctx, bson.D{{Key: "_id", Value: d.GroupKey}, {Key: "id", Value: d.GroupID}}); err != nil {
		return m.writeError(ctx, err)
	}
	ofGroup := bson.Regex{Pattern: "^" + d.GroupID.Hex() + "/"}
	// The prefix also matches the group's transactional acknowledgements (notes.go).
	if _, err := m.collections.ledgers.DeleteMany(ctx, bson.D{{Key: "_id", Value: ofGroup}}); err != nil {
		return m.writeError(ctx, err)
	}
	// Deleting by prefix also removes pages that no ledger refers to.
	if _, err := m.collections.deadLetters.DeleteMany(ctx, bson.D{{Key: "ledger", Value: ofGroup}}); err != nil {
		return m.writeError(ctx, err)
	}
	if _, err := m.collections.limits.DeleteMany(ctx, bson.D{{Key: "_id", Value: ofGroup}}); err != nil {
		return m.writeError(ctx, err)
	}
	return m.endDeletion(ctx, d)
}

func (m *mongoStore) endDeletion(ctx context.Context, d *deletion) error {
	_, err := m.collections.deletions.DeleteOne(ctx, bson.D{{Key: "_id", Value: d.ID}})
	return m.writeError(ctx, err)
}

// removeStream performs steps 2 to 4 of a deletion.
func (m *mongoStore) removeStream(ctx context.Context, d *deletion, maxSteps *int) error {
	if _, err := m.collections.streams.DeleteOne(ctx, selectStream(d.Stream, d.ID)); err != nil {
		return m.writeError(ctx, err)
	}
	s := m.newStream(&streamDocument{Name: d.Stream, Log: d.ID, Partitions: d.Partitions})
	_ = m.forgetStream(s.log)
	if err := m.closePartitions(ctx, s); err != nil {
		return err
	}
	if err := m.deleteScheduled(ctx, s.log); err != nil {
		return err
	}
	if err := m.deleteTimeMarks(ctx, s.log); err != nil {
		return err
	}
	groups, err := m.findGroups(ctx, s, nil)
	if err != nil {
		return err
	}
	for _, g := range groups {
		m.groups.Delete(groupName{s.log, g.name})
		ofGroup := newGroupDeletion(g)
		// Record the group's deletion first, because its ledgers could not be found again once its document is gone.
		if err := m.insertDeletion(ctx, ofGroup); err != nil {
			return err
		}
		if err := m.removeGroup(ctx, ofGroup); err != nil {
			return err
		}
	}
	for ; *maxSteps > 0; *maxSteps-- {
		done, err := m.deleteEvents(ctx, s)
		if err != nil {
			return err
		}
		if done {
			_, err := m.collections.deletions.UpdateOne(ctx, bson.D{{Key: "_id", Value: d.ID}}, setFields(bson.E{Key: "done", Value: true}))
			return m.writeError(ctx, err)
		}
	}
	return nil
}

// closePartitions appends a closing commit to each partition.
func (m *mongoStore) closePartitions(ctx context.Context, s *stream) error {
	var delay backoff
	for p := 0; p < len(s.lasts); {
		last, err := m.readLast(ctx, s, p)
		if errors.Is(err, storeparts.ErrNoStream) {
			p++ // already closed
			continue
		}
		if err != nil {
			return err
		}
		closing := newCommit(s.log, p, last+1, []string{""}, []entry{{}})
		closing.Last = closedLast
		_, err = m.collections.log.InsertOne(ctx, closing)
		if err != nil && !onlyDuplicates(err) && !m.mayHaveWritten(ctx, err) {
			return m.writeError(ctx, err)
		}
		if err == nil {
			p++
			continue
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// deleteEvents deletes one batch of commits, and reports whether only closing commits remain.
func (m *mongoStore) deleteEvents(ctx context.Context, s *stream) (done bool, err error) {
	const step = 500
	var found []commit
	filter := bson.D{
		{Key: "stream", Value: bson.D{{Key: "$in", Value: bson.A{s.log, keptLog(s.log)}}}},
		{Key: "last", Value: bson.D{{Key: "$ne", Value: int64(closedLast)}}}, // also matches markers
	}
	cursor, err := m.collections.log.Find(ctx, filter,
		options.Find().SetLimit(step).SetProjection(bson.D{{Key: "_id", Value: 1}}))
	if err == nil {
		err = cursor.All(ctx, &found)
	}
	if err != nil || len(found) == 0 {
		return true, m.readError(ctx, err)
	}
	ids := make([]string, len(found))
	for i := range found {
		ids[i] = found[i].ID
	}
	_, err = m.collections.log.DeleteMany(ctx, withID(ids))
	return len(found) < step, m.writeError(ctx, err)
}

// removeClosing is step 5 of a deletion. It runs once no process can still have the stream cached.
func (m *mongoStore) removeClosing(ctx context.Context, d *deletion) error {
	// Calls that raced with the deletion may have scheduled more events.
	if err := m.deleteScheduled(ctx, d.ID); err != nil {
		return err
	}
	if _, err := m.collections.log.DeleteMany(ctx, bson.D{{Key: "stream", Value: d.ID}}); err != nil {
		return m.writeError(ctx, err)
	}
	return m.endDeletion(ctx, d)
}
