package storetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Cases use these steps to create streams, append events and inspect the result. A step fails the test if its call
// fails, so that a case reads as a plain list of steps. The consumer's steps are in consume.go.

const leaseDuration = 30 * time.Second

// createStream creates the case's stream, and any named groups with the default configuration.
func (s *subject) createStream(partitions int, groups ...string) {
	s.Helper()
	_, err := s.client.EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{Partitions: partitions})
	s.noError(err)
	for _, g := range groups {
		s.createGroup(g, rheo.GroupConfig{})
	}
}

// createGroup ensures a group. Unless c has an ordering, a new group is unordered, which most cases need.
func (s *subject) createGroup(name string, c rheo.GroupConfig) {
	s.Helper()
	if c.Ordering == "" && !c.StrictOrder && !s.hasGroup(name) {
		c.Ordering = rheo.OrderingNone
	}
	_, err := s.stream.EnsureGroup(s.Context(), name, &c)
	s.noError(err)
}

func (s *subject) hasGroup(name string) bool {
	groups, _ := s.store.Groups(store.AllowPending(s.Context()), s.stream.Name(), name)
	return len(groups) > 0
}

// setGroup changes a group's settings as an operator.
func (s *subject) setGroup(name string, c rheo.GroupConfig) {
	s.Helper()
	_, err := newOperator(s.store).Stream(s.stream.Name()).EnsureGroup(s.Context(), name, &c)
	s.noError(err)
}

// createGroupAfter creates a group that starts after the given sequence in each partition.
func (s *subject) createGroupAfter(name string, after ...int64) {
	s.Helper()
	s.noError(s.store.EnsureGroup(s.Context(), s.stream.Name(), name, rheo.GroupConfig{Ordering: rheo.OrderingNone}, after))
}

func newEvent(id string) rheo.Event {
	return rheo.Event{ID: id, Payload: fmt.Appendf(nil, `{"id":%q}`, id)}
}

func newEvents(ids ...string) []rheo.Event {
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = newEvent(id)
	}
	return events
}

// eventsIn returns events with Partition set. Only tryAppend and appendDirectly honor that field, because the client
// chooses the partition itself.
func eventsIn(partition int, ids ...string) []rheo.Event {
	events := newEvents(ids...)
	for i := range events {
		events[i].Partition = partition
	}
	return events
}

func (s *subject) appendEvents(events ...rheo.Event) []rheo.Event {
	s.Helper()
	stored, err := s.stream.Append(s.Context(), events...)
	s.noError(err)
	s.checkStored(events, stored)
	return stored
}

func (s *subject) appendTo(partition int, events ...rheo.Event) []rheo.Event {
	s.Helper()
	stored, err := s.stream.AppendTo(s.Context(), partition, events...)
	s.noError(err)
	s.checkStored(events, stored)
	return stored
}

// appendDirectly bypasses the client, so that a case can choose each event's partition and see the number of
// duplicates.
func (s *subject) appendDirectly(events ...rheo.Event) (stored []rheo.Event, duplicates int) {
	s.Helper()
	stored, duplicates, err := s.tryAppend(s.store, nil, events...)
	s.noError(err)
	s.checkStored(events, stored)
	return stored, duplicates
}

func (s *subject) checkStored(events, stored []rheo.Event) {
	s.Helper()
	equal(s, "number of stored events", len(stored), len(events))
	for i := range stored {
		if stored[i].Sequence < 1 {
			s.Fatalf("event %d of %d was stored without a sequence: %+v", i+1, len(stored), stored[i])
		}
	}
}

// tryAppend calls the store directly, after filling in the defaults that the client would.
func (s *subject) tryAppend(
	to rheo.Store, expected map[int]int64, events ...rheo.Event,
) (stored []rheo.Event, duplicates int, err error) {
	complete := slices.Clone(events)
	for i := range complete {
		e := &complete[i]
		e.Stream = s.stream.Name()
		if e.Timestamp.IsZero() {
			e.Timestamp = s.clock.Now()
		}
		e.Timestamp = e.Timestamp.UTC().Truncate(time.Microsecond)
		if e.Payload == nil {
			e.Payload = []byte("null")
		}
	}
	return to.Append(s.Context(), store.AppendRequest{Stream: s.stream.Name(), Expected: expected}, complete)
}

// fillPartition appends n events to a partition, with IDs from idAt.
func (s *subject) fillPartition(partition, n int) {
	s.Helper()
	for n > 0 {
		events := make([]rheo.Event, min(n, 1000))
		for i := range events {
			s.filled[partition]++
			events[i] = newEvent(idAt(partition, s.filled[partition]))
			events[i].Timestamp = s.clock.Now()
			if s.keyed {
				events[i].Key = keyAt(s.filled[partition])
			}
		}
		s.appendTo(partition, events...)
		n -= len(events)
	}
}

func idAt(partition int, sequence int64) string { return fmt.Sprintf("%d-%d", partition, sequence) }

// keyAt returns the key that fillPartition assigns when subject.keyed is set. Every fifth event has no key.
func keyAt(sequence int64) string {
	if sequence%5 == 0 {
		return ""
	}
	return fmt.Sprint("key ", sequence*sequence%7)
}

// readPartition returns all of a partition's events, and fails the test unless their sequences count up from 1 without
// gaps.
func (s *subject) readPartition(partition int) []rheo.Event {
	s.Helper()
	var all []rheo.Event
	for {
		events, err := s.tryRead(s.store, partition, int64(len(all)), store.MaxBatch)
		s.noError(err)
		for _, e := range events {
			equal(s, "next sequence", e.Sequence, int64(len(all)+1))
			all = append(all, e)
		}
		if len(events) == 0 {
			return all
		}
	}
}

func (s *subject) tryRead(from rheo.Store, partition int, after int64, limit int) ([]rheo.Event, error) {
	return from.Read(s.Context(), store.ReadRequest{Stream: s.stream.Name(), Partition: partition, After: after, Limit: limit})
}

func (s *subject) streamInfo() rheo.StreamInfo {
	s.Helper()
	info, err := s.stream.Info(s.Context())
	s.noError(err)
	return info
}

func (s *subject) groupInfo(group string) rheo.GroupInfo {
	s.Helper()
	info, err := s.stream.Group(group).Info(s.Context())
	s.noError(err)
	return info
}

func (s *subject) groupLag(group string) int64 {
	s.Helper()
	return s.groupInfo(group).Lag
}

func (s *subject) frontierOf(group string) int64 {
	s.Helper()
	return s.groupInfo(group).Partitions[0].Frontier
}

func (s *subject) replay(group string, filter rheo.Filter) int64 {
	s.Helper()
	n, err := s.stream.Group(group).Replay(s.Context(), filter)
	s.noError(err)
	return n
}

// repair bypasses the client, so that the ranges can include events that the action doesn't apply to.
func (s *subject) repair(group string, action store.RepairAction, ranges map[int][]store.Range) int64 {
	s.Helper()
	n, err := s.store.Repair(s.Context(), store.RepairRequest{Stream: s.stream.Name(), Group: group, Action: action, Ranges: ranges})
	s.noError(err)
	return n
}

func (s *subject) seek(group string, to rheo.Position) {
	s.Helper()
	s.noError(s.stream.Group(group).Seek(s.Context(), to))
}

func (s *subject) deadLetters(group string) []rheo.DeadLetter {
	s.Helper()
	letters, err := rheo.Collect(s.stream.Group(group).DeadLetters(s.Context(), rheo.Filter{}))
	s.noError(err)
	return letters
}

func (s *subject) checkDeadLetters(group string, sequences ...int64) []rheo.DeadLetter {
	s.Helper()
	letters := s.deadLetters(group)
	got := make([]int64, len(letters))
	for i := range letters {
		got[i] = letters[i].Sequence
	}
	equalList(s, "sequences of the dead letters", got, sequences)
	return letters
}

func (s *subject) queryIDs(filter rheo.Filter, options rheo.QueryOptions) []string {
	s.Helper()
	events, err := rheo.Collect(s.stream.Query(s.Context(), filter, &options))
	s.noError(err)
	return idsOf(events)
}

func (s *subject) allIDs() []string {
	s.Helper()
	return s.queryIDs(rheo.Filter{}, rheo.QueryOptions{})
}

func idsOf(events []rheo.Event) []string {
	ids := make([]string, len(events))
	for i := range events {
		ids[i] = events[i].ID
	}
	return ids
}

func where(field, op string, value any) rheo.Filter {
	return rheo.Filter{Where: []rheo.Condition{{Field: field, Op: op, Value: value}}}
}

func sequencesFrom(sequence int64) rheo.Filter { return where("sequence", ">=", sequence) }

// checkCondition fails the test unless the condition selects exactly the space-separated IDs, in log order.
func (s *subject) checkCondition(field, op string, value any, ids string) {
	s.Helper()
	what := fmt.Sprintf("%s %s %#v", field, op, value)
	equalList(s, what, s.queryIDs(where(field, op, value), rheo.QueryOptions{}), strings.Fields(ids))
}

func sortIDs(ids []string) []string {
	slices.Sort(ids)
	return ids
}

// joinErrors joins a batch call's own error with its per-item errors.
func joinErrors(items []error, err error) error {
	return errors.Join(append(slices.Clone(items), err)...)
}
