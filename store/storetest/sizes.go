package storetest

import (
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func sizeCases() []testCase {
	return []testCase{{name: "a fetch ends at its limit in bytes", run: fetchLimitsBytes}}
}

func fetchLimitsBytes(s *subject) {
	const (
		size  = 1000
		limit = 2500
	)
	s.createStream(2, "none")
	s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.createGroup("partition", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.createGroup("filter", rheo.GroupConfig{Filter: sequencesFrom(1)})
	large := rheo.Event{Payload: rheo.JSON(strings.Repeat("x", size))}
	want := s.appendNamed("small ", 5, rheo.Event{Key: "k"})
	want = append(want, s.appendNamed("large ", 10, rheo.Event{Key: "k", Payload: large.Payload})...)
	want = append(want, s.appendNamed("huge ", 2, rheo.Event{Key: "k", Payload: rheo.JSON(strings.Repeat("x", 2*limit))})...)
	s.appendTo(1, large, large, large, large)
	for _, group := range []string{"none", "key", "partition", "filter"} {
		var got []string
		for {
			deliveries := s.fetchOnce(group, store.FetchRequest{Max: 100, MaxBytes: limit})
			if len(deliveries) == 0 {
				break
			}
			bytes := 0
			for _, d := range deliveries {
				if bytes >= limit {
					s.Fatalf("group %s: a fetch has gone on after %d bytes, with the limit %d: %q", group, bytes, limit, deliveredIDs(deliveries))
				}
				equal(s, "attempt", d.Attempt, 1)
				bytes += len(d.Payload)
				if d.Partition == 0 {
					got = append(got, d.ID)
				}
			}
			s.ack(deliveries...)
		}
		equalList(s, "events of "+group, got, want)
		s.checkFinished(group)
	}
}
