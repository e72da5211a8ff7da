package storetest

import (
	"github.com/rheo-go/rheo"
)

// Events 3, 23 and 43 exist only as retained copies, and event 3 becomes a dead letter.
func keptIsFound(s *subject) {
	s.createKept(3)
	g := s.stream.Group("g")
	_, err := g.RetryNow(s.Context())
	s.noError(err)
	s.reject("no card", s.fetchNext("g", 3)...)
	expect := func(filter rheo.Filter, ids ...string) {
		s.Helper()
		var got []string
		for event, err := range s.stream.KeptEvents(s.Context(), filter) {
			s.noError(err)
			got = append(got, event.ID)
		}
		equalList(s, "kept events", got, ids)
	}
	expect(rheo.Filter{}, "0-3", "0-23", "0-43")
	expect(rheo.Filter{Keys: []string{"slow"}, Before: keptTime(43)}, "0-3", "0-23")
	expect(rheo.Filter{IDs: []string{"0-4", "0-23", "0-60"}}, "0-23")
	expect(sequencesFrom(23), "0-23", "0-43")
	expect(rheo.Filter{Where: []rheo.Condition{{Field: "partition", Op: "=", Value: 1}}})

	report, err := rheo.NewType[struct{}]("placed").Check(s.Context(), s.stream)
	s.noError(err)
	equal(s, "events checked", report.Events, 13)

	equal(s, "dead letters replayed", s.replay("g", rheo.Filter{IDs: []string{"0-3"}}), 1)
	s.checkDeadLetters("g")
	s.fetchNext("g", 3)
}
