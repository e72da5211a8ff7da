package diagnosis_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var reject = take(10*time.Millisecond, rheo.Reject(errors.New("no insurance number")))

func everyNth(n int64, nth, others rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		if d.Sequence%n == 0 {
			return nth(ctx, d)
		}
		return others(ctx, d)
	}
}

func (s *service) giveUpAll() {
	pending, err := rheo.Collect(s.group.Pending(s.Context()))
	s.must(err)
	_, err = s.group.GiveUp(s.Context(), pending...)
	s.must(err)
}

func TestMassRejection(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	for name, c := range map[string]struct {
		config  rheo.GroupConfig
		keys    []string
		handler rheo.Handler
	}{
		"all are rejected":          {plain, []string{""}, reject},
		"more than a sample holds":  {plain, make([]string, 30), reject},
		"one in fifty succeeds":     {plain, make([]string, 5), everyNth(50, succeed, reject)},
		"attempts run out":          {rheo.GroupConfig{MaxAttempts: 2}, []string{""}, fail},
		"a filter skips the others": {rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"acme"}}}, []string{"acme", "other"}, reject},
	} {
		simulate(t, name, c.config, func(s *service) {
			noBreaker := &rheo.ConsumerOptions{IgnoreOutages: true}
			s.feed(c.keys...)
			stop := s.start(succeed, nil)
			s.expect(80*time.Second, "")
			stop()
			stop = s.start(c.handler, noBreaker)
			s.expect(4*time.Minute, "", `"dead_letters","severity":"warning"`)
			s.expect(2*time.Minute, diagnosis.Critical, `[{"cause":"all_failing"`, "redrive")
			stop()
			stop = s.start(c.handler, noBreaker)
			s.expect(time.Minute, diagnosis.Critical)
			stop()
			s.start(succeed, nil)
			s.expect(time.Minute, "")
		})
	}
	for events, verdict := range map[int]diagnosis.Severity{10: "", 11: diagnosis.Critical} {
		simulate(t, fmt.Sprint("a burst of ", events), plain, func(s *service) {
			s.add(events, "")
			s.start(reject, nil)
			s.expect(6*time.Minute, verdict)
			s.expect(15*time.Minute, "", `"dead_letters","severity":"warning"`)
		})
	}
	simulate(t, "a backlog under a limit", rheo.GroupConfig{Rate: rheo.Rate{Events: 1, Per: time.Second}}, func(s *service) {
		s.add(500, "acme")
		s.start(reject, nil)
		s.expect(6*time.Minute, diagnosis.Critical, `[{"cause":"all_failing"`, "redrive")
	})
	simulate(t, "a nightly job", plain, func(s *service) {
		s.add(50, "")
		s.drain(reject)
		s.expect(8*time.Hour, diagnosis.Critical, "no insurance number")
		s.add(5, "")
		s.drain(succeed)
		s.expect(time.Hour, "")
	})
}

func TestDeadLettersThatDoNotPage(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	simulate(t, "among successes", plain, func(s *service) {
		s.feed("")
		s.start(everyNth(2, reject, succeed), nil)
		s.expect(10*time.Minute, "", `"dead_letters","severity":"warning"`)
	})
	for _, after := range []time.Duration{5 * time.Second, time.Minute, 7 * time.Minute} {
		simulate(t, fmt.Sprint("given up after ", after), plain, func(s *service) {
			s.add(50, "")
			s.start(fail, &rheo.ConsumerOptions{IgnoreOutages: true})
			s.pass(after)
			for s.read(nil).Group.Unfinished > 0 {
				s.giveUpAll()
				s.pass(200 * time.Millisecond)
			}
			for range 4 {
				s.expect(2*time.Minute, "", `"dead_letters","severity":"warning"`)
			}
		})
	}
}
