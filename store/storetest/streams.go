package storetest

import (
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
)

func streamsAreListed(s *subject) {
	for _, name := range []string{"b", "a", "B", "é"} {
		_, err := s.client.EnsureStream(s.Context(), name, nil)
		s.noError(err)
	}
	_, err := s.client.Stream("b").Append(s.Context(), newEvents("e1", "e2")...)
	s.noError(err)
	infos, err := s.client.Streams(s.Context())
	s.noError(err)
	var got []string
	for i := range infos {
		got = append(got, fmt.Sprint(infos[i].Name, " ", infos[i].Config.Partitions, " ", infos[i].Last, " ", infos[i].Events))
		s.checkTime("created at", infos[i].CreatedAt, s.clock.Now())
	}
	equal(s, "streams", strings.Join(got, ", "), "B 1 [0] 0, a 1 [0] 0, b 1 [2] 2, é 1 [0] 0")
}

func streamsByName(s *subject) {
	names := func(names ...string) string {
		s.Helper()
		infos, err := s.store.Streams(s.Context(), names...)
		s.noError(err)
		var got []string
		for i := range infos {
			got = append(got, infos[i].Name)
		}
		return strings.Join(got, " ")
	}
	equal(s, "streams of an empty store", names(), "")
	equal(s, "a name in an empty store", names("a"), "")
	for _, name := range []string{"c", "a", "b"} {
		s.noError(s.store.EnsureStream(s.Context(), name, rheo.StreamConfig{}))
	}
	equal(s, "one name", names("b"), "b")
	equal(s, "names in another order", names("c", "a"), "a c")
	equal(s, "a name that does not exist among others", names("none", "c", "A"), "c")
	equal(s, "only names that do not exist", names("none"), "")
	equal(s, "all", names(), "a b c")
}

func ensureStreamKeepsExisting(s *subject) {
	s.createStream(3)
	s.fillPartition(0, 2)
	created := s.streamInfo().CreatedAt
	s.clock.Advance(leaseDuration)
	for _, partitions := range []int{0, 3} {
		s.noError(s.store.EnsureStream(s.Context(), s.stream.Name(), rheo.StreamConfig{Partitions: partitions}))
	}
	info := s.streamInfo()
	equal(s, "partitions", info.Config.Partitions, 3)
	equal(s, "events", info.Events, 2)
	equal(s, "created at", info.CreatedAt, created)
	equal(s, "events read", len(s.readPartition(0)), 2)
}

func ensureStreamRefusesChange(s *subject) {
	s.createStream(2)
	s.fillPartition(1, 1)
	for _, partitions := range []int{1, 3, 1024} {
		err := s.store.EnsureStream(s.Context(), s.stream.Name(), rheo.StreamConfig{Partitions: partitions})
		s.checkError(fmt.Sprint(partitions, " partitions"), err, rheo.ErrConflict)
	}
	equal(s, "partitions", s.streamInfo().Config.Partitions, 2)
	equal(s, "events", s.streamInfo().Events, 1)
}

func ensureStreamAtOnce(s *subject) {
	const (
		callers = 8
		rounds  = 3
	)
	s.runTogether(callers, func(i int) error {
		for round := range rounds {
			stream, err := newClient(s.store).EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{Partitions: 2})
			if err != nil {
				return err
			}
			if _, err = stream.AppendTo(s.Context(), 1, newEvent(fmt.Sprintf("%d-%d", i, round))); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "partitions", s.streamInfo().Config.Partitions, 2)
	equal(s, "events", len(s.readPartition(1)), callers*rounds)
}
