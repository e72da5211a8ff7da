package filestore_test

import (
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A trim deletes only whole blocks, so a partition's first block can still contain trimmed events, which Erase doesn't
// find. The partition before it is empty.
func TestCompactRemovesEachTrimmedEventOfABlock(t *testing.T) {
	t.Parallel()
	for trimmed := int64(1); trimmed <= 3; trimmed++ {
		t.Run(fmt.Sprint(trimmed), func(t *testing.T) {
			t.Parallel()
			s := newStore(t, 2, rheo.GroupConfig{})
			events := []rheo.Event{personalEvent("bob"), personalEvent("bob"), personalEvent("bob"), personalEvent("bob")}
			for i := range trimmed {
				events[i] = personalEvent("alice")
			}
			_, err := s.stream.AppendTo(t.Context(), 1, events...)
			s.must(err)
			_, err = s.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{0, trimmed}, Limit: 10})
			s.must(err)
			if s.countFilesWith("alice") == 0 {
				t.Error("the test would not notice what is left")
			}
			left, err := s.checkCompactRemoves("alice").Read(t.Context(), store.ReadRequest{Stream: "s", Partition: 1, Limit: 10})
			s.must(err)
			if len(left) != len(events)-int(trimmed) {
				t.Errorf("the events are %+v", left)
			}
		})
	}
}

// A deletion removes a limited number of entries with each commit. The group has more dead letters than that.
func TestLargeDeletionLeavesNoErrorMessage(t *testing.T) {
	t.Parallel()
	for name, isInterrupted := range map[string]bool{"completed": false, "interrupted": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const letters = 1100
			s := newStore(t, 1, rheo.GroupConfig{})
			s.fill(0, letters)
			s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "alice cannot pay"}, s.fetch(letters)...))
			if isInterrupted {
				gate := s.stopCommits()
				ended := gate.during(func() error { return s.DeleteGroup(t.Context(), "s", "g") })
				gate.decide <- nil
				<-gate.reached
				gate.decide <- errDisk
				s.fails(<-ended, rheo.ErrAmbiguous)
				s.allowCommits()
			} else {
				s.must(s.DeleteGroup(t.Context(), "s", "g"))
			}
			s.checkCompactRemoves("alice")
		})
	}
}
