package storetest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// indexCases checks query results on streams with IndexKeys. Whether the index actually saves reads is left to each
// store's own tests.
func indexCases() []testCase {
	return []testCase{
		{name: "IndexKeys stays as the stream was created", run: indexCannotChange},
		{name: "a query by key finds the same events as a walk", run: indexFindsEvents},
		{name: "a key can have many pages of events", run: indexHasPages},
		{name: "removed and erased events are not found by key", run: indexForgetsEvents},
		{name: "a new stream with the same name has a new index", run: indexOfDeletedStream},
		{name: "AppendExpecting conflicts only with its key", run: func(s *subject) { s.createIndexed(1); keysConflictAlone(s) }},
		{name: "the index survives a restart", needs: []ability{durable}, run: indexAfterRestart},
	}
}

func (s *subject) createIndexed(partitions int) {
	s.Helper()
	s.ensureConfig(rheo.StreamConfig{Partitions: partitions, IndexKeys: true})
}

func (s *subject) checkKey(key string, ids ...string) {
	s.Helper()
	equalList(s, "events of "+key, s.queryIDs(rheo.Filter{Keys: []string{key}}, rheo.QueryOptions{}), ids)
	equalList(s, "events by time of "+key, sortIDs(s.queryIDs(rheo.Filter{Keys: []string{key}}, rheo.QueryOptions{ByTime: true})), ids)
}

// compareWithWalk checks, for each list of keys and several sort orders, that a query by key returns the same events as
// scanning the log.
func (s *subject) compareWithWalk(filter rheo.Filter, lists ...[]string) {
	s.Helper()
	for _, o := range []rheo.QueryOptions{{}, {Descending: true}, {ByTime: true}} {
		filter.Keys = nil
		all, err := rheo.Collect(s.stream.Query(s.Context(), filter, &o))
		s.noError(err)
		for _, filter.Keys = range lists {
			want := slices.DeleteFunc(slices.Clone(all), func(e rheo.Event) bool { return !slices.Contains(filter.Keys, e.Key) })
			equalList(s, fmt.Sprintf("events of %.10q with %+v", filter.Keys, o), s.queryIDs(filter, o), idsOf(want))
		}
	}
}

func indexCannotChange(s *subject) {
	s.createIndexed(2)
	s.createIndexed(2)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 5})
	equal(s, "configuration", s.streamInfo().Config, rheo.StreamConfig{Partitions: 2, MaxEvents: 5, IndexKeys: true})
	_, err := s.client.EnsureStream(s.Context(), "plain", nil)
	s.noError(err)
	_, err = s.client.EnsureStream(s.Context(), "plain", &rheo.StreamConfig{IndexKeys: true})
	s.checkError("IndexKeys for a stream that exists", err, rheo.ErrConflict)
}

func indexFindsEvents(s *subject) {
	s.createIndexed(3)
	long := strings.Repeat("k", store.MaxKeyBytes-1)
	keys := []string{"a", "a ", "A", "a1", "ä", "", long + "1", long + "2"}
	events := make([]rheo.Event, 5*len(keys))
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("e", i), Key: keys[i%len(keys)], Type: fmt.Sprint("t", i%3)}
	}
	s.appendEvents(events[5:20]...)
	s.appendEvents(events...) // includes the events above as duplicates
	for partition := range 3 {
		s.appendTo(partition, rheo.Event{Key: "a"})
	}
	s.compareWithWalk(rheo.Filter{}, slices.Collect(slices.Chunk(keys, 1))...)
	s.compareWithWalk(rheo.Filter{}, []string{"nobody"}, []string{"a", "ä", "a"}, keys)
	for _, filter := range []rheo.Filter{{Types: []string{"t1"}}, {IDs: []string{"e0", "e1"}}, sequencesFrom(4), where("sequence", "<", 9)} {
		s.compareWithWalk(filter, []string{"a", "A"})
	}
}

func indexHasPages(s *subject) {
	s.createIndexed(1)
	events := make([]rheo.Event, 900)
	for i := range events {
		events[i].Key = []string{"a", "b", "a", "c", "a"}[i%5]
	}
	s.appendEvents(events...)
	s.compareWithWalk(rheo.Filter{}, []string{"a"}, []string{"c", "b"})
}

func indexForgetsEvents(s *subject) {
	s.createIndexed(1)
	s.createGroup("g", rheo.GroupConfig{})
	s.appendPeople("alice", "bob", "alice", "alice", "carol", "alice")
	s.fetchEvents("g", 1) // the group retains a copy of e1
	s.trim(100, 2)
	s.checkKey("alice", "e3", "e4", "e6")
	s.checkKey("bob")
	_, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"e4"}})
	s.noError(err)
	s.checkKey("alice", "e3", "e6")
	equal(s, "events erased", s.erase("carol"), 1)
	s.checkKey("carol")
	s.trim(100, 6)
	s.appendEvents(rheo.Event{ID: "e7", Key: "alice"})
	s.checkKey("alice", "e7")
}

func indexOfDeletedStream(s *subject) {
	s.createIndexed(1)
	s.appendPeople("alice", "bob")
	for _, indexKeys := range []bool{false, true} {
		s.noError(s.stream.Delete(s.Context()))
		_, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{Keys: []string{"alice"}}, nil))
		s.checkError("a query of a deleted stream", err, rheo.ErrNotFound)
		s.ensureConfig(rheo.StreamConfig{IndexKeys: indexKeys})
		s.appendPeople("bob", "alice")
		s.checkKey("alice", "e2")
	}
}

func indexAfterRestart(s *subject) {
	s.createIndexed(1)
	s.appendPeople("alice", "bob")
	s.reopenStore()
	equal(s, "IndexKeys", s.streamInfo().Config.IndexKeys, true)
	s.appendEvents(rheo.Event{ID: "e3", Key: "alice"})
	s.checkKey("alice", "e1", "e3")
}

func indexInTransaction(s *subject) {
	s.createIndexed(1)
	s.appendPeople("alice")
	tx := s.beginTx()
	s.noError(s.stream.AppendTx(s.Context(), tx.Tx, rheo.Event{ID: "e2", Key: "alice"}))
	s.noError(tx.Commit())
	_, err := s.stream.AppendExpecting(s.Context(), "alice", 1, newEvent("e3"))
	s.checkError("an append that does not know the event of the transaction", err, rheo.ErrConflict)
	s.checkKey("alice", "e1", "e2")
}
