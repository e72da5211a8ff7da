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

// The database has these keys. P is a partition, and N a sequence.
//
//	streams/NAME                 a stream, with its prefix STREAM
//	STREAM/bounds/P              the first and the last sequence of a partition
//	STREAM/events/P/N            an event; N is below the first sequence if only a group still needs the event
//	STREAM/ids/P/ID              the sequence of an event
//	STREAM/groups/NAME           a group, with its prefix GROUP, which begins with STREAM
//	GROUP/ledgers/P              a ledger
//	GROUP/dead/P/N               a dead letter, without its event
//	GROUP/waiting/P/SET/...      the rows of waiting events, sorted in three ways
//	GROUP/limits/ID              a record of store.LimitKeeper
//	GROUP/expiries/...           the IDs of these records, by their expiry
//	deleted/PREFIX               a prefix whose keys are still to be removed
//
// Records are JSON with the names of their Go fields, also those of waiting.Row, store.Heartbeat and store.LimitRecord.
//
// Prefixes are random, so that a new stream or group never sees the keys of a deleted one with the same name.
const (
	streamsPrefix = "streams/"
	deletedPrefix = "deleted/"
)

func newPrefix(parent string) string { return parent + rand.Text() + "/" }

// prefixEnd returns the key that follows all keys with this prefix, which ends with a slash.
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

// putEvent writes the fields with a NUL between them, which Rheo allows in none of them. The names and values of the metadata come
// last. An erased event has an empty payload.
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
