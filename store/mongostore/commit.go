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

// commit is a document of the log. It holds the events that one write has added to one partition, so either all of them are in
// the log or none. The next commit of the partition begins with the sequence after Last.
//
// Only Trim and Erase change a commit: they remove the content of events. Trim deletes a commit when nothing of it is left, except for
// the last one of the partition, from which the next one follows.
//
// Times are Unix microseconds, because the times of MongoDB have only milliseconds.
//
// Filters and projections name the fields as text. Fetches lose a new field unless projectUnless lists it.
type commit struct {
	ID        string   `bson:"_id"`    // commitID
	Stream    string   `bson:"stream"` // stream.log, or stream.keptLog
	Partition int      `bson:"partition"`
	First     int64    `bson:"first"` // sequence of the first event
	Last      int64    `bson:"last"`  // sequence of the last event
	Token     int64    `bson:"token"` // random, so that a writer recognizes its own commit
	Oldest    int64    `bson:"oldest"`
	Newest    int64    `bson:"newest"`
	IDs       []string `bson:"ids"` // of the events
	Events    []entry  `bson:"events"`
	Born      int64    `bson:"born,omitempty"`    // when the stream was created; see stream.isOther
	Hashes    []int64  `bson:"terms,omitempty"`   // for the payload index, see payload_index.go
	Trimmed   int64    `bson:"trimmed,omitempty"` // up to this sequence, Trim has removed the content of the events
	Edit      int64    `bson:"edit,omitempty"`    // random, another one with each change
}

// withoutHashes leaves out the hashes when commits are read. Only the index needs them.
var withoutHashes = bson.D{{Key: "terms", Value: 0}}

// entry is an event in its commit. The payload is JSON text, because BSON changes some JSON: it has no numbers with any number of
// digits.
type entry struct {
	Type     string          `bson:"type,omitempty"`
	Key      string          `bson:"key,omitempty"`
	At       int64           `bson:"at"`
	Metadata []metadataEntry `bson:"metadata,omitempty"`
	Payload  string          `bson:"payload"`
}

// metadataEntry is one entry of the metadata. As the name of a field, its name could not have every character.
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

// commitID returns the _id of the commit that begins with a sequence.
func commitID(log string, partition int, first int64) string {
	return joinID(log, partition, first)
}

// newCommit returns a commit that begins with the sequence first. It has at least one event.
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

// checkContent returns an error if somebody else has changed the document.
func (c *commit) checkContent() error {
	if len(c.Events) > 0 && len(c.Events) == len(c.IDs) && c.Last-c.First == int64(len(c.Events))-1 {
		return nil
	}
	return fmt.Errorf("%w: the document %s in the log is damaged", rheo.ErrRefused, c.ID)
}

// eventAt returns the event with a sequence that the commit has. If the event was removed or erased, it has no payload.
func (c *commit) eventAt(sequence int64) rheo.Event {
	i := sequence - c.First
	return c.Events[i].toEvent(streamOf(c.Stream), c.Partition, sequence, c.IDs[i])
}

// hasEvent reports whether the commit has the content of an event.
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

// countBytes returns about how many bytes the entry and its ID take, in a document as well as in memory.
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

// countBytes returns about how many bytes the commit takes in memory.
func (c *commit) countBytes() int {
	n := 0
	for i := range c.Events {
		n += c.Events[i].countBytes(c.IDs[i])
	}
	return n
}
