package diagnosis_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

func TestReplayIsNoArrival(t *testing.T) {
	t.Parallel()
	simulate(t, "without a consumer", plain, func(s *service) {
		s.add(200, "acme")
		s.drain(succeed)
		history := new(diagnosis.History)
		s.read(history)
		s.pass(10 * time.Second)
		_, err := s.group.Replay(s.Context(), rheo.Filter{Keys: []string{"acme"}})
		s.must(err)
		for range 10 {
			state := s.read(history)
			outlook := diagnosis.Diagnose(state).Outlook
			if state.Trend.Arrived > 0 || outlook != nil && outlook.Grows {
				s.Fatalf("got the trend %+v and the outlook %+v", state.Trend, outlook)
			}
			s.pass(10 * time.Second)
		}
	})
	simulate(t, "with a consumer", plain, func(s *service) {
		s.add(200, "")
		s.drain(succeed)
		history := new(diagnosis.History)
		s.read(history)
		s.pass(30 * time.Second)
		s.must(s.group.Seek(s.Context(), rheo.Beginning))
		s.start(take(time.Second, nil), &rheo.ConsumerOptions{Concurrency: 2})
		s.read(history)
		s.pass(6 * time.Second)
		outlook := diagnosis.Diagnose(s.read(history)).Outlook
		if outlook == nil || outlook.Arriving > 0 || outlook.DoneAt.IsZero() {
			s.Errorf("got the outlook %+v", outlook)
		}
	})
}
