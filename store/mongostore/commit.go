package mongostore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// commit is a document in the log. It holds the events that one write added to one partition, which makes that write
// atomic. The partition's next commit starts at Last+1.
//
// Only Trim and Erase modify a commit, by removing the content of events. Trim deletes a commit once it is empty,
// unless it is the partition's last commit, which appends need in order to find the next sequence number.
//
// Times are Unix microseconds, because BSON dates only have millisecond precision.
//
// Filters and projections refer to these fields by name. Add any new field to projectUnless, or fetches won't see it.
type commit struct {
	ID        string   `bson:"_id"`    // see commitID
	Stream    string   `bson:"stream"` // stream.log, or keptLog(stream.log) in a retained copy
	Partition int      `bson:"partition"`
	First     int64    `bson:"first"` // sequence number of the first event
	Last      int64    `bson:"last"`  // sequence number of the last event
	Token     int64    `bson:"token"` // random, so that a writer can recognize its own commit
	Oldest    int64    `bson:"oldest"`
	Newest    int64    `bson:"newest"`
	IDs       []string `bson:"ids"` // event IDs, parallel to Events
	Events    []entry  `bson:"events"`
	Born      int64    `bson:"born,omitempty"`    // when the stream was created; see stream.isOther
	Hashes    []int64  `bson:"terms,omitempty"`   // see payload_index.go
	Trimmed   int64    `bson:"trimmed,omitempty"` // Trim has cleared the events up to this sequence number
	Edit      int64    `bson:"edit,omitempty"`    // random, and replaced on every modification
}

// withoutHashes is a projection that omits the hashes, which only the payload index needs.
var withoutHashes = bson.D{{Key: "terms", Value: 0}}

// entry is an event as stored in a commit. The payload is JSON text because BSON cannot represent all JSON exactly, for
// example numbers of arbitrary precision.
type entry struct {
	Type     string          `bson:"type,omitempty"`
	Key      string          `bson:"key,omitempty"`
	At       int64           `bson:"at"`
	Metadata []metadataEntry `bson:"metadata,omitempty"`
	Payload  string          `bson:"payload"`
}

// metadataEntry stores the name as a value, because MongoDB restricts the characters in field names.
type metadataEntry struct {
	Name  string `bson:"name"`
	Value string `bson:"value"`
}

func newEntry(e *rheo.Event) entry {
	made := entry{Type: e.Type, Key: e.Key, At: e.Timestamp.UnixMicro(), Payload: string(e.Payload)}
	for _, name := range slices.Sorted(maps.Keys(e.Metadata)) {
		made.Metadata = append(made.Metadata, metadataEntry{name, e.Metadata[name]})
	}
	return made
}

func commitID(log string, partition int, first int64) string {
	return joinID(log, partition, first)
}

// newCommit returns a commit that starts at first. It requires at least one event.
func newCommit(log string, partition int, first int64, ids []string, events []entry) *commit {
	c := &commit{
		ID: commitID(log, partition, first), Stream: log, Partition: partition,
		First: first, Last: first + int64(len(events)) - 1,
		Oldest: events[0].At, Newest: events[0].At,
		IDs: ids, Events: events,
	}
	for i := range events {
		c.Oldest = min(c.Oldest, events[i].At)
		c.Newest = max(c.Newest, events[i].At)
	}
	return c
}

// checkContent returns an error if the document is inconsistent, which means that it was edited outside Rheo.
func (c *commit) checkContent() error {
	if len(c.Events) > 0 && len(c.Events) == len(c.IDs) && c.Last-c.First == int64(len(c.Events))-1 {
		return nil
	}
	return fmt.Errorf("%w: the document %s in the log is damaged", rheo.ErrRefused, c.ID)
}

// eventAt returns the event at sequence, which must lie within the commit. A trimmed or erased event has no payload.
func (c *commit) eventAt(sequence int64) rheo.Event {
	i := sequence - c.First
	return c.Events[i].toEvent(streamOf(c.Stream), c.Partition, sequence, c.IDs[i])
}

// hasEvent reports whether the event at sequence still has its content.
func (c *commit) hasEvent(sequence int64) bool { return c.Events[sequence-c.First].Payload != "" }

// streamOf returns the name of the stream that a log belongs to; see stream.log.
func streamOf(log string) string {
	name, _, _ := strings.Cut(log, "\n")
	return name
}

func (e *entry) toEvent(stream string, partition int, sequence int64, id string) rheo.Event {
	made := rheo.Event{
		ID: id, Stream: stream, Partition: partition, Sequence: sequence,
		Timestamp: time.UnixMicro(e.At).UTC(), Key: e.Key, Type: e.Type,
	}
	if e.Payload != "" {
		made.Payload = []byte(e.Payload)
	}
	if len(e.Metadata) > 0 {
		made.Metadata = make(map[string]string, len(e.Metadata))
		for _, m := range e.Metadata {
			made.Metadata[m.Name] = m.Value
		}
	}
	return made
}

// countBytes estimates the size of the entry and its ID, both in a document and in memory.
func (e *entry) countBytes(id string) int {
	const (
		fixed            = 100
		fixedForMetadata = 40
	)
	n := fixed + len(id) + len(e.Type) + len(e.Key) + len(e.Payload)
	for _, m := range e.Metadata {
		n += fixedForMetadata + len(m.Name) + len(m.Value)
	}
	return n
}

func (c *commit) countBytes() int {
	n := 0
	for i := range c.Events {
		n += c.Events[i].countBytes(c.IDs[i])
	}
	return n
}
