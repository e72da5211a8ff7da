package storetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover the log itself. Sequences start at 1 and have no gaps, even for a reader that follows concurrent
// writers, and every event is read back as it was appended.

func logCases() []testCase {
	return []testCase{
		{name: "sequences count from one", run: sequencesCountFromOne},
		{name: "a reader that follows concurrent writers sees no gaps", run: readerSeesNoGaps},
		{name: "Read returns what follows a sequence, up to the limit", run: readFollowsSequence},
		{name: "metadata comes back unchanged", run: metadataComesBack},
		{name: "timestamps are kept to the microsecond in UTC", run: timestampsAreKept},
		{name: "fields that are left out get their defaults", run: defaultsAreFilledIn},
		{name: "a caller may change its arguments after the call", run: callerMayChangeArguments},
		{name: "a caller may change what a call has returned", run: callerMayChangeResults},
		{name: "consuming deletes no events", run: consumingDeletesNothing},
		{name: "streams are listed by name, with their last sequences", run: streamsAreListed},
		{name: "Streams leaves out names that do not exist", run: streamsByName},
		{name: "EnsureStream keeps an existing stream", run: ensureStreamKeepsExisting},
		{name: "EnsureStream refuses another number of partitions", run: ensureStreamRefusesChange},
		{name: "many processes can ensure a stream at once", run: ensureStreamAtOnce},
		{name: "streams with similar names are separate", run: similarStreamsAreSeparate},
		{name: "a stream can have 1024 partitions", run: manyPartitions},
		{name: "every call reports a missing stream", run: missingStream},
		{name: "EnsureSchema can run again", run: ensureSchemaAgain},
	}
}

func sequencesCountFromOne(s *subject) {
	s.createStream(1)
	for i := range 5 {
		id := fmt.Sprint("e", i+1)
		e := s.appendEvents(newEvent(id))[0]
		equal(s, "sequence", e.Sequence, int64(i+1))
		equal(s, "partition", e.Partition, 0)
		equal(s, "stream", e.Stream, s.stream.Name())
		equal(s, "ID", e.ID, id)
	}
	s.appendEvents(newEvents("e6", "e7")...)
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"e1", "e2", "e3", "e4", "e5", "e6", "e7"})
	info := s.streamInfo()
	equalList(s, "last sequences", info.Last, []int64{7})
	equal(s, "events", info.Events, 7)
}

func readerSeesNoGaps(s *subject) {
	s.createStream(1)
	const writers = 8
	each := s.scaleCount(25)
	var writing atomic.Int32
	writing.Store(writers)
	s.runTogether(writers+1, func(i int) error {
		if i == writers {
			return s.followLog(func() bool { return writing.Load() > 0 })
		}
		defer writing.Add(-1)
		for n := range each {
			batch := make([]rheo.Event, 1+n%3*4) // 1, 5 or 9 events
			for j := range batch {
				batch[j] = newEvent(fmt.Sprintf("%d-%d-%d", i, n, j))
			}
			if _, err := s.stream.Append(s.Context(), batch...); err != nil {
				return err
			}
		}
		return nil
	})
	want := 0
	for n := range each {
		want += writers * (1 + n%3*4)
	}
	equal(s, "events in the log", len(s.readPartition(0)), want)
}

// followLog polls partition 0 until more returns false, and then once more. Each read overlaps the previous one, must
// have no gaps, and must reach the last sequence that the stream has reported.
func (s *subject) followLog(more func() bool) error {
	var seen int64
	for last := false; !last; {
		last = !more()
		info, err := s.stream.Info(s.Context())
		if err != nil {
			return err
		}
		after := max(0, seen-20)
		events, err := s.tryRead(s.store, 0, after, store.MaxBatch)
		if err != nil {
			return err
		}
		for i, e := range events {
			if e.Sequence != after+int64(i)+1 {
				return fmt.Errorf("sequence %d follows %d", e.Sequence, after+int64(i))
			}
		}
		end := after + int64(len(events))
		if end < seen || end < info.Last[0] {
			return fmt.Errorf("the log ends at %d; %d was read before, and the last sequence was %d", end, seen, info.Last[0])
		}
		seen = end
	}
	return nil
}

func readFollowsSequence(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 250)
	for _, c := range []struct{ after, limit, from, to int }{
		{0, 10, 1, 10},
		{10, 1, 11, 11},
		{245, 10, 246, 250},
		{250, 10, 0, -1},
		{9999, 10, 0, -1},
		{0, 100, 1, 100},
		{0, store.MaxBatch, 1, 250},
	} {
		events, err := s.tryRead(s.store, 0, int64(c.after), c.limit)
		s.noError(err)
		var want []string
		for sequence := c.from; sequence <= c.to; sequence++ {
			want = append(want, idAt(0, int64(sequence)))
		}
		equalList(s, fmt.Sprintf("read after %d, limit %d", c.after, c.limit), idsOf(events), want)
	}
}

func metadataComesBack(s *subject) {
	s.createStream(1)
	want := map[string]string{
		"correlation_id": "c-1", "dots.and.more": "a.b", "$dollar": "$1", "ключ": "значение 🚀",
		"empty": "", "multi line": "a\nb\tc\r\n\"quoted\" \\ 'x'; DROP TABLE events; --", "json": `{"a":1}`, "0": "0", "_id": "x",
	}
	e := newEvent("e1")
	e.Metadata = want
	s.appendEvents(e, newEvent("e2"))
	got := s.readPartition(0)
	for _, k := range slices.Sorted(maps.Keys(want)) {
		equal(s, "metadata "+k, got[0].Metadata[k], want[k])
	}
	equal(s, "metadata entries", len(got[0].Metadata), len(want))
	equal(s, "metadata entries of an event without metadata", len(got[1].Metadata), 0)
}

func timestampsAreKept(s *subject) {
	s.createStream(1)
	zone := time.FixedZone("", -7*60*60)
	for i, t := range []time.Time{
		time.Date(2026, 2, 28, 23, 59, 59, 999_999_999, zone),
		time.Date(2024, 2, 29, 0, 0, 0, 1_000, time.UTC),
		time.Date(1969, 12, 31, 23, 59, 59, 123_456_000, time.UTC),
		time.Date(1, 1, 1, 0, 0, 0, 1_000, time.UTC),
		time.Date(9999, 12, 31, 23, 59, 59, 999_999_000, time.UTC),
		time.Unix(0, 0),
	} {
		e := newEvent(fmt.Sprint("e", i))
		e.Timestamp = t
		want := t.UTC().Truncate(time.Microsecond).String()
		equal(s, "appended timestamp", s.appendEvents(e)[0].Timestamp.String(), want)
		equal(s, "read timestamp", s.readPartition(0)[i].Timestamp.String(), want)
	}
}

func defaultsAreFilledIn(s *subject) {
	s.createStream(1)
	before := time.Now().Add(-time.Microsecond)
	first := s.appendEvents(rheo.Event{})[0]
	second := s.appendEvents(rheo.Event{})[0]
	if len(first.ID) != 36 || first.ID[14] != '7' || first.ID >= second.ID && first.ID[:13] > second.ID[:13] {
		s.Fatalf("the IDs %q and %q are not UUIDv7", first.ID, second.ID)
	}
	if first.ID == second.ID {
		s.Fatalf("two events got the ID %q", first.ID)
	}
	got := s.readPartition(0)[0]
	if got.Timestamp.Before(before) || got.Timestamp.After(time.Now()) || got.Timestamp.Location() != time.UTC {
		s.Fatalf("the timestamp is %v, want the time of the append in UTC", got.Timestamp)
	}
	equal(s, "payload", string(got.Payload), "null")
	equal(s, "key and type", got.Key+got.Type, "")
}

func callerMayChangeArguments(s *subject) {
	s.createStream(1)
	e := newEvent("e1")
	e.Metadata = map[string]string{"k": "before"}
	batch := []rheo.Event{e}
	s.appendEvents(batch...)
	batch[0].Metadata["k"] = "after"
	copy(batch[0].Payload, `{"id":"xx"}`)
	batch[0].ID = "other"
	got := s.readPartition(0)[0]
	equal(s, "ID", got.ID, "e1")
	equal(s, "metadata", got.Metadata["k"], "before")
	s.checkJSON(got.Payload, `{"id":"e1"}`)
}

func callerMayChangeResults(s *subject) {
	s.createStream(1, "g")
	newest := func() rheo.Event {
		e := newEvent("e1")
		e.Metadata = map[string]string{"k": "v"}
		return e
	}
	overwrite := func(e *rheo.Event) {
		if e.Metadata != nil {
			e.Metadata["k"] = "overwritten"
		}
		for i := range e.Payload {
			e.Payload[i] = '!'
		}
	}
	overwrite(&s.appendEvents(newest())[0])
	overwrite(&s.appendEvents(newest())[0]) // a duplicate returns the stored event
	overwrite(&s.readPartition(0)[0])
	found, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, nil))
	s.noError(err)
	overwrite(&found[0])
	d := s.fetchNext("g", 1)[0]
	overwrite(&d.Event)
	s.reject("no", d)
	overwrite(&s.deadLetters("g")[0].Event)
	infos, err := s.client.Streams(s.Context())
	s.noError(err)
	infos[0].Last[0] = 77
	s.groupInfo("g").Partitions[0].Frontier = 77

	equal(s, "metadata", s.readPartition(0)[0].Metadata["k"], "v")
	s.checkJSON(s.readPartition(0)[0].Payload, `{"id":"e1"}`)
	s.checkJSON(s.deadLetters("g")[0].Payload, `{"id":"e1"}`)
	equal(s, "last sequence", s.streamInfo().Last[0], 1)
	equal(s, "frontier", s.frontierOf("g"), 1)
}

func consumingDeletesNothing(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 6)
	before := s.readPartition(0)
	s.ack(s.fetchNext("g", 1, 2)...)
	s.reject("bad", s.fetchNext("g", 3)...)
	s.retry("again", 0, s.fetchNext("g", 4)...)
	s.release(s.fetchNext("g", 4)...)
	s.finishAll("g")
	equalList(s, "log", idsOf(s.readPartition(0)), idsOf(before))
	equalList(s, "query", s.allIDs(), idsOf(before))
	equal(s, "events of the other group", len(s.finishAll("other")), 6)
}

func manyPartitions(s *subject) {
	n := min(s.scaleCount(store.MaxPartitions), store.MaxPartitions)
	s.createStream(n, "g")
	for _, p := range []int{0, n / 2, n - 1} {
		s.fillPartition(p, 2)
	}
	info := s.streamInfo()
	equal(s, "partitions", info.Config.Partitions, n)
	equal(s, "last sequences", len(info.Last), n)
	equal(s, "events", info.Events, 6)
	equal(s, "lag", s.groupLag("g"), 6)
	equal(s, "events of the group", len(s.finishAll("g")), 6)
	equal(s, "lag", s.groupLag("g"), 0)
	equal(s, "partitions of the group", len(s.groupInfo("g").Partitions), n)
}

func missingStream(s *subject) {
	for _, c := range allCalls() {
		if c.needs != nothing {
			s.checkMissing(c.name, c.do(s.Context(), s.store, "nowhere", "g"), "stream")
		}
	}
}

func ensureSchemaAgain(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvent("e1"))
	s.runTogether(4, func(int) error { return s.tryEnsureSchema(s.store) })
	equal(s, "events", len(s.readPartition(0)), 1)
}

func similarStreamsAreSeparate(s *subject) {
	s.createStream(1, "g")
	name := s.stream.Name()
	for _, other := range []string{name + "0", name + ":0", strings.ToUpper(name), name + " "} {
		stream, err := s.client.EnsureStream(s.Context(), other, nil)
		s.noError(err)
		_, err = stream.EnsureGroup(s.Context(), "g", nil)
		s.noError(err)
		_, err = stream.Append(s.Context(), newEvent("of "+other))
		s.noError(err)
	}
	s.appendEvents(newEvent("own"))
	equalList(s, "log", idsOf(s.readPartition(0)), []string{"own"})
	equalList(s, "query", s.allIDs(), []string{"own"})
	equalList(s, "group", s.finishAll("g"), []string{"own"})
}
