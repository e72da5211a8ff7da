package kvstore

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// The database has the following keys, where P is a partition and N a sequence number:
//
//	streams/NAME                 a stream, including its prefix STREAM
//	STREAM/bounds/P              a partition's first and last sequence numbers
//	STREAM/events/P/N            an event; a trimmed event stays here while a group needs it
//	STREAM/ids/P/ID              an event's sequence number
//	STREAM/groups/NAME           a group, including its prefix GROUP, which starts with STREAM
//	GROUP/ledgers/P              a ledger
//	GROUP/dead/P/N               a dead letter, without its event
//	GROUP/waiting/P/SET/...      the waiting rows, in three sort orders
//	GROUP/limits/ID              a store.LimitRecord; GROUP is "records" if it belongs to no group
//	GROUP/expiries/...           an index of those records by expiry time
//	heartbeats/ID                a store.Heartbeat
//	deleted/PREFIX               a prefix whose keys have yet to be removed
//
// Except for events and ledgers, values are JSON with the Go field names, so those names must not change. This includes
// the fields of waiting.Row, store.Heartbeat and store.LimitRecord.
//
// Prefixes are random, so that a new stream or group never sees the keys of a deleted one with the same name.
const (
	streamsPrefix = "streams/"
	deletedPrefix = "deleted/"
)

func newPrefix(parent string) string { return parent + rand.Text() + "/" }

// prefixEnd returns the exclusive upper bound for keys with this prefix. The prefix must end with "/", which sorts just
// before "0".
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }

func (s *stream) boundsKey(p int) string { return fmt.Sprintf("%sbounds/%04d", s.Prefix, p) }
func (s *stream) eventKey(p int, n int64) string {
	return fmt.Sprintf("%sevents/%04d/%019d", s.Prefix, p, n)
}

func (s *stream) idKey(p int, id string) string { return fmt.Sprintf("%sids/%04d/%s", s.Prefix, p, id) }
func (s *stream) groupsPrefix() string          { return s.Prefix + "groups/" }
func (g *group) ledgerKey(p int) string         { return fmt.Sprintf("%sledgers/%04d", g.Prefix, p) }
func (g *group) deadPrefix() string             { return g.Prefix + "dead/" }
func (g *group) deadKey(p int, n int64) string {
	return fmt.Sprintf("%s%04d/%019d", g.deadPrefix(), p, n)
}

// putEvent stores an event as NUL-separated fields, which is safe because Rheo allows no NUL in any field. The
// metadata's names and values come last. An erased event has an empty payload.
func (s *stream) putEvent(e rheo.Event) {
	fields := []string{
		strconv.FormatInt(e.Sequence, 10), strconv.FormatInt(e.Timestamp.UnixMicro(), 10), e.ID, e.Type, e.Key, string(e.Payload),
	}
	for name, value := range e.Metadata {
		fields = append(fields, name, value)
	}
	s.tx.putBytes(s.eventKey(e.Partition, e.Sequence), []byte(strings.Join(fields, "\x00")))
}

func (s *stream) decodeEvent(p int, entry Entry) rheo.Event {
	const fixedFields = 6
	fields := strings.Split(string(entry.Value), "\x00")
	if len(fields) < fixedFields || len(fields)%2 != 0 {
		s.tx.noteDamage(entry.Key, errors.New("the event lacks a field"))
		return rheo.Event{}
	}
	sequence, err := strconv.ParseInt(fields[0], 10, 64)
	s.tx.noteDamage(entry.Key, err)
	micros, err := strconv.ParseInt(fields[1], 10, 64)
	s.tx.noteDamage(entry.Key, err)
	e := rheo.Event{
		Stream: s.Name, Partition: p, Sequence: sequence, Timestamp: time.UnixMicro(micros).UTC(),
		ID: fields[2], Type: fields[3], Key: fields[4], Payload: append([]byte(nil), fields[5]...),
	}
	if len(fields) > fixedFields {
		e.Metadata = make(map[string]string)
	}
	for pair := range slices.Chunk(fields[fixedFields:], 2) {
		e.Metadata[pair[0]] = pair[1]
	}
	return e
}
