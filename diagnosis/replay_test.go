package diagnosis_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

func TestReplayedEventsHaveNotWaitedYet(t *testing.T) {
	t.Parallel()
	for _, quiet := range []time.Duration{90 * time.Second, 2 * time.Minute, 150 * time.Second, 3 * time.Minute} {
		simulate(t, fmt.Sprint("after ", quiet), plain, func(s *service) {
			s.add(20, "")
			receiver := rheo.NewReceiver(s.group, nil)
			defer func() { s.must(receiver.Close()) }()
			for range 20 {
				deliveries, err := receiver.Receive(s.Context(), 1)
				s.must(err)
				s.must(receiver.Settle(s.Context(), nil, deliveries...))
			}
			s.pass(quiet)
			_, err := s.group.Replay(s.Context(), rheo.Filter{Since: time.Now().Add(-time.Hour)})
			s.must(err)
			findings := diagnosis.Diagnose(s.read(nil)).Findings
			if slices.ContainsFunc(findings, func(f diagnosis.Finding) bool { return f.Cause == diagnosis.NotFetching }) {
				s.Errorf("right after the replay, the findings are %+v", findings)
			}
			s.expect(2*time.Minute, "", "is not fetching events")
		})
	}
}
