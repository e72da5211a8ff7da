package mongostore

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// An append has to come after the staged events, but programs without transactions should not pay a command to look for
// them. Nor can the append's own read look for them, because it needs the majority read concern (see latestScheduled).
//
// Before the first event is staged for a partition, we therefore add a permanent marker to that partition's log. The
// marker has a reserved event ID, so an append finds it for free when it looks for duplicates. Since it has no sequence
// numbers, no read of events selects it.

// markerID cannot be the ID of an event, because of the line feed.
const markerID = "\nstaging"

type markerDocument struct {
	ID        string   `bson:"_id"`
	Stream    string   `bson:"stream"` // stream.log
	Partition int      `bson:"partition"`
	IDs       []string `bson:"ids"`
	Events    bson.A   `bson:"events"` // empty, but present for users' scripts that read the log
}

func (c *foundCommit) isMarker() bool { return len(c.IDs) == 1 && c.IDs[0] == markerID }

// insertMarkers adds a marker to those partitions in which the last read of the log found none.
func (m *mongoStore) insertMarkers(ctx context.Context, s *stream, partitions []*partitionAppend) error {
	var markers []markerDocument
	for _, p := range partitions {
		if !p.hasMarker {
			markers = append(markers, markerDocument{
				ID: joinID(s.log, p.partition, "staging"), Stream: s.log, Partition: p.partition, IDs: []string{markerID}, Events: bson.A{},
			})
		}
	}
	if len(markers) == 0 {
		return nil
	}
	_, err := m.collections.log.InsertMany(ctx, markers, options.InsertMany().SetOrdered(false))
	if onlyDuplicates(err) {
		return nil
	}
	return m.readError(ctx, err) // not ambiguous, since callers never see a marker
}

// mustYield reports whether the append still has to move the staged events that precede it.
func (a *appendRun) mustYield() bool { return !a.followsStaged && a.stream.hasMarker.Load() }

// yieldToStaged moves the staged events. Once is enough, because any that commit later are concurrent with the append.
func (a *appendRun) yieldToStaged(ctx context.Context) error {
	if !a.mustYield() {
		return nil
	}
	a.followsStaged = true
	return a.store.moveStaged(ctx, a.stream)
}
