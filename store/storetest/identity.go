package storetest

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A stream or group can be deleted and re-created under the same name while another process still has the old one
// cached. These cases check that the process never confuses the two: its readers stop, requests for the old one fail,
// and new calls reach the new one.

func (s *subject) hasIDs() bool {
	s.Helper()
	s.createStream(1)
	defer s.deleteStream()
	return s.streamInfo().ID != ""
}

// otherProcess returns a second store instance and its handle on the stream. If the store can't be shared between
// processes, it falls back to a new client on the same instance.
func (s *subject) otherProcess() (rheo.Store, *rheo.Stream) {
	s.Helper()
	other := s.store
	if s.config.Join != nil {
		other = s.joinStore()
	}
	return other, newClient(other).Stream(s.stream.Name())
}

// createAgain replaces the stream with a new one that has group "g".
func (s *subject) createAgain(partitions int) {
	s.Helper()
	if s.empties {
		s.config.Empty(s.T, s.store)
	} else {
		s.deleteStream()
	}
	s.clock.Advance(time.Millisecond)
	clear(s.filled)
	s.createStream(partitions, "g")
}

func afterEmptying(run func(*subject)) func(*subject) {
	return func(s *subject) {
		s.empties = true
		run(s)
	}
}

func (s *subject) createGroupAgain() {
	s.Helper()
	s.deleteGroup("g")
	s.clock.Advance(time.Millisecond)
	s.createGroup("g", rheo.GroupConfig{})
}

func idsAreNew(s *subject) {
	seen := make(map[string]bool)
	checkNew := func(what, id string) {
		if seen[what+id] || id == "" {
			s.Errorf("the %s has the ID %q, which is not new", what, id)
		}
		seen[what+id] = true
	}
	s.createStream(1)
	for range 2 {
		s.createAgain(1)
		checkNew("stream", s.streamInfo().ID)
		checkNew("group", s.groupInfo("g").ID)
		s.createGroupAgain()
		checkNew("group", s.groupInfo("g").ID)
	}
	before := []string{s.streamInfo().ID, s.groupInfo("g").ID}
	s.clock.Advance(time.Second)
	_, err := s.client.EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{MaxEvents: 5})
	s.noError(err)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 3})
	s.seek("g", rheo.End)
	if s.guarantees().Durable {
		s.reopenStore()
	}
	equalList(s, "IDs", []string{s.streamInfo().ID, s.groupInfo("g").ID}, before)
}

// The other process makes no call between the deletion and the re-creation, so it never notices that anything was
// missing.
func readersEnd(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	other, stream := s.otherProcess()
	old := store.FetchRequest{GroupID: s.groupInfo("g").ID}
	_, err := s.tryFetch(other, "g", old)
	s.noError(err)
	s.createGroupAgain()
	for range 2 { // the first fetch may refresh the store's cache
		_, err = s.tryFetch(other, "g", old)
		s.checkError("a fetch for the old group", err, rheo.ErrNotFound)
	}
	s.createGroupAgain()
	fetched, err := s.tryFetch(other, "g", store.FetchRequest{GroupID: s.groupInfo("g").ID, Max: 2})
	s.noError(err)
	equal(s, "events of the new group", len(fetched), 2)
	s.createGroupAgain()
	s.reject("broken", s.fetchNext("g", 1)...)
	letters, err := other.DeadLetters(s.Context(), stream.Name(), "g", nil, 10)
	s.noError(err)
	equal(s, "dead letters of the new group", len(letters), 1)

	at := rheo.Beginning
	ended := error(nil)
	for event, err := range stream.Tail(s.Context(), rheo.Filter{}, &at) {
		ended = err
		if event.Sequence > 2 {
			break
		}
		if event.Sequence == 2 {
			s.createAgain(1)
			s.fillPartition(0, 3)
		}
	}
	s.checkError("Tail", ended, rheo.ErrNotFound)
	s.checkError("Seek to the saved position", stream.Group("g").Seek(s.Context(), at), rheo.ErrNotFound)
}

func oldRequestsFail(s *subject) {
	s.createStream(1, "g")
	other, _ := s.otherProcess()
	ctx := s.Context()
	name := s.stream.Name()
	for what, call := range map[string]func(id string) error{
		"Read": func(id string) error {
			return errorOf(other.Read(ctx, store.ReadRequest{Stream: name, StreamID: id, Limit: 1}))
		},
		"Trim": func(id string) error {
			return errorOf(other.Trim(ctx, store.TrimRequest{Stream: name, StreamID: id, Through: []int64{1}, Limit: 1}))
		},
		"Erase": func(id string) error {
			return errorOf(other.Erase(ctx, store.EraseRequest{Stream: name, StreamID: id, Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}}))
		},
	} {
		id := s.streamInfo().ID
		s.noError(call(id))
		s.createAgain(1)
		s.fillPartition(0, 1)
		for range 2 {
			s.checkError(what, call(id), rheo.ErrNotFound)
		}
		equal(s, "events after "+what, len(s.allIDs()), 1)
	}
}

// Before each call, the stream is re-created with a different number of partitions, while the other process has only
// used the old stream.
func callsFindNewStream(s *subject) {
	s.createStream(1, "g")
	other, stream := s.otherProcess()
	for i, c := range s.callsOnNewStream(other, stream) {
		s.createGroup("g", rheo.GroupConfig{})
		s.noError(errorOf(stream.Append(s.Context(), newEvent("old"))))
		s.noError(errorOf(s.tryFetch(other, "g", store.FetchRequest{})))
		partitions := []int{5, 2, 7, 3}[i%4]
		s.createAgain(partitions)
		s.appendTo(partitions-1, newEvent("new"))
		if err := c.call(partitions); err != nil {
			s.Errorf("%s: %v", c.name, err)
		}
		for event, err := range s.stream.Query(s.Context(), rheo.Filter{}, nil) {
			s.noError(err)
			if event.Key != "" {
				want, err := s.stream.PartitionOf(s.Context(), event.Key)
				s.noError(err)
				equal(s, c.name+": partition", event.Partition, want)
			}
		}
	}
}

type namedCall struct {
	name string
	call func(partitions int) error
}

func (s *subject) callsOnNewStream(other rheo.Store, stream *rheo.Stream) []namedCall {
	ctx := s.Context()
	group := stream.Group("g")
	keyed := make([]rheo.Event, 10)
	for i := range keyed {
		keyed[i].Key = strconv.Itoa(i)
	}
	hasEvents := func(want int, err error) error {
		if got := len(s.allIDs()); err == nil && got != want {
			return fmt.Errorf("the stream has %d events, not %d", got, want)
		}
		return err
	}
	appendKeyed := func(int) error { return hasEvents(11, errorOf(stream.Append(ctx, keyed...))) }
	calls := []namedCall{
		{"Append to more partitions", appendKeyed},
		{"Append to fewer partitions", appendKeyed},
		{"AppendTo", func(n int) error { return hasEvents(2, errorOf(stream.AppendTo(ctx, n-1, rheo.Event{}))) }},
		{"AppendExpecting", func(int) error { return hasEvents(2, errorOf(stream.AppendExpecting(ctx, "k", 0, rheo.Event{}))) }},
		{"Query", func(int) error {
			events, err := rheo.Collect(stream.Query(ctx, rheo.Filter{}, nil))
			equalList(s, "Query", idsOf(events), []string{"new"})
			return err
		}},
		{"Erase", func(int) error { return hasEvents(0, errorOf(stream.Erase(ctx, rheo.Filter{IDs: []string{"new"}}))) }},
		{"EnsureGroup", func(int) error { return errorOf(stream.EnsureGroup(ctx, "h", nil)) }},
		{"Info", func(int) error {
			info, err := group.Info(ctx)
			equal(s, "unfinished", info.Unfinished, 1)
			return err
		}},
		{"Seek", func(int) error { return group.Seek(ctx, rheo.End) }},
		{"Pause", func(int) error { return other.PauseGroup(ctx, stream.Name(), "g", "why", time.Time{}) }},
		{"Pending", func(int) error { return errorOf(rheo.Collect(group.Pending(ctx))) }},
		{"DeadLetters", func(int) error { return errorOf(rheo.Collect(group.DeadLetters(ctx, rheo.Filter{}))) }},
		{"Redrive", func(int) error {
			return errorOf(other.Repair(ctx, store.RepairRequest{Stream: stream.Name(), Group: "g", Action: store.Redrive}))
		}},
		{"Delete", func(int) error { return group.Delete(ctx) }},
	}
	if s.config.BeginTx == nil {
		return calls
	}
	return append(calls, namedCall{"AppendTx", func(int) error {
		tx := s.config.BeginTx(s.T, other)
		if err := stream.AppendTx(ctx, tx.Tx, keyed...); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return hasEvents(11, tx.Commit())
	}})
}

func errorOf[T any](_ T, err error) error { return err }
