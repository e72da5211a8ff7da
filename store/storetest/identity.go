package storetest

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func (s *subject) hasIDs() bool {
	s.Helper()
	s.createStream(1)
	defer s.deleteStream()
	return s.streamInfo().ID != ""
}

// otherProcess returns the stream as another process has it, or another client if the store belongs to one process.
func (s *subject) otherProcess() (rheo.Store, *rheo.Stream) {
	s.Helper()
	other := s.store
	if s.config.Join != nil {
		other = s.joinStore()
	}
	return other, newClient(other).Stream(s.stream.Name())
}

// createAgain replaces the stream by a new one with the group g.
func (s *subject) createAgain(partitions int) {
	s.Helper()
	s.deleteStream()
	s.clock.Advance(time.Millisecond)
	clear(s.filled)
	s.createStream(partitions, "g")
}

func (s *subject) createGroupAgain() {
	s.Helper()
	s.deleteGroup("g")
	s.clock.Advance(time.Millisecond)
	s.createGroup("g", rheo.GroupConfig{})
}

func idsAreNew(s *subject) {
	seen := map[string]bool{"": true}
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

func oldRequestsFail(s *subject) {
	s.createStream(1, "g")
	other, _ := s.otherProcess()
	ctx, name := s.Context(), s.stream.Name()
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

func errorOf[T any](_ T, err error) error { return err }
