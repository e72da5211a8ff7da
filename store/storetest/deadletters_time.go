package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

func deadLettersByFailureTime(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	group := s.stream.Group("g")
	for sequence := range int64(3) {
		s.clock.Advance(time.Hour)
		s.reject("no", s.fetchNext("g", sequence+1)...)
	}
	letters := s.checkDeadLetters("g", 1, 2, 3)
	second := letters[1].FailedAt
	third := letters[2].FailedAt
	checkSelected := func(filter rheo.Filter, want string) []rheo.DeadLetter {
		s.Helper()
		selected, err := rheo.Collect(group.DeadLetters(s.Context(), filter))
		s.noError(err)
		var sequences []int64
		for i := range selected {
			sequences = append(sequences, selected[i].Sequence)
		}
		equal(s, fmt.Sprintf("dead letters selected by %+v", filter), fmt.Sprint(sequences), want)
		return selected
	}
	checkSelected(rheo.Filter{FailedSince: second}, "[2 3]")
	checkSelected(rheo.Filter{FailedBefore: second}, "[1]")
	checkSelected(rheo.Filter{FailedSince: second, FailedBefore: third}, "[2]")
	checkSelected(rheo.Filter{FailedSince: second, IDs: []string{"0-1", "0-3"}}, "[3]")

	// The latest failure counts.
	redriven, err := group.RedriveAll(s.Context(), rheo.Filter{FailedBefore: second})
	s.noError(err)
	equal(s, "redriven", redriven, 1)
	s.clock.Advance(time.Hour)
	s.reject("again", s.fetchNext("g", 1)...)
	checkSelected(rheo.Filter{FailedSince: third}, "[1 3]")

	_, err = group.Discard(s.Context(), checkSelected(rheo.Filter{FailedBefore: third}, "[2]")...)
	s.noError(err)
	s.checkDeadLetters("g", 1, 3)
}
