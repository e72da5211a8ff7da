package diagnosis_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// findBacklog gives ten handlers a backlog of one key, which takes 25 minutes in order, and returns its finding.
func (s *service) findBacklog() diagnosis.Finding {
	s.Helper()
	s.add(1500, "acme")
	s.start(take(time.Second, nil), &rheo.ConsumerOptions{Concurrency: 10})
	report := s.expect(time.Minute+time.Second/2, "", `\"acme\" has about 100%`)
	i := slices.IndexFunc(report.Findings, func(f diagnosis.Finding) bool { return f.Cause == diagnosis.Backlog })
	if i < 0 {
		s.Fatalf("the findings are %+v", report.Findings)
	}
	return report.Findings[i]
}

// useDefaultOrdering replaces the group with one whose settings name no ordering.
func (s *service) useDefaultOrdering() {
	s.must(s.group.Delete(s.Context()))
	_, err := s.group.Stream().EnsureGroup(s.Context(), s.group.Name(), nil)
	s.must(err)
}

func (s *service) expectUnfinished(after time.Duration, least, most int64) {
	s.Helper()
	s.pass(after)
	info, err := s.group.Info(s.Context())
	s.must(err)
	if info.Unfinished < least || info.Unfinished > most {
		s.Errorf("%d events are unfinished, want %d to %d", info.Unfinished, least, most)
	}
}

func TestKeyOrderLeavesHandlersIdle(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "if nobody chose the ordering, a command clears the backlog sooner", plain, func(s *service) {
		s.useDefaultOrdering()
		f := s.findBacklog()
		if !strings.Contains(f.Advice, "OrderingNone") || !strings.Contains(string(rheo.JSON(f.Command)), `"flag":"--ordering","value":"none"`) {
			s.Errorf("the finding is %s", rheo.JSON(f))
		}
		s.expectUnfinished(4*time.Minute, 1100, 1300)
		s.must(s.group.SetOrdering(s.Context(), rheo.OrderingNone))
		s.expectUnfinished(4*time.Minute, 0, 0)

		_, err := s.group.Stream().EnsureGroup(s.Context(), s.group.Name(), nil) // the program still starts
		s.must(err)
	})
	simulate(t, "if the program chose it, there is no command", rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(s *service) {
		f := s.findBacklog()
		if !strings.Contains(f.Advice, "change the program and the group to OrderingNone") || f.Command != nil {
			s.Errorf("the finding is %s", rheo.JSON(f))
		}
	})
	simulate(t, "StrictOrder keeps its order", strict, func(s *service) {
		f := s.findBacklog()
		if strings.Contains(f.Advice, "OrderingNone") || f.Command != nil {
			s.Errorf("the finding is %s", rheo.JSON(f))
		}
	})
	simulate(t, "a single handler is never idle", plain, func(s *service) {
		s.useDefaultOrdering()
		s.add(1500, "acme")
		s.start(take(time.Second, nil), &rheo.ConsumerOptions{Concurrency: 1})
		report := s.expect(time.Minute+time.Second/2, "", `\"acme\" has about 100%`)
		if text := string(rheo.JSON(report)); strings.Contains(text, "OrderingNone") {
			s.Errorf("the report is %s", text)
		}
	})
}
