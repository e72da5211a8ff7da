package diagnosis_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

func TestFilterConflictLastsAsLongAsItsCause(t *testing.T) {
	t.Parallel()
	stored := rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"ann"}}, Revision: 1}
	wanted := rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"bob"}}, Revision: 1}
	deploy := func(s *service, config rheo.GroupConfig) (stop func()) {
		group, err := s.newClient().Stream("orders").EnsureGroup(s.Context(), "billing", &config)
		s.must(err)
		ctx, stop := context.WithCancel(s.Context())
		s.running.Go(func() { s.must(rheo.NewConsumer(group, succeed, nil).Run(ctx)) })
		return stop
	}
	expectConflict := func(s *service, want bool) {
		s.Helper()
		synctest.Wait()
		report := diagnosis.Diagnose(s.read(nil))
		got := slices.ContainsFunc(report.Findings, func(f diagnosis.Finding) bool { return f.Cause == diagnosis.FilterConflict })
		if got != want {
			s.Errorf("the findings are %+v; want a conflict: %v", report.Findings, want)
		}
	}
	simulate(t, "the process stops", stored, func(s *service) {
		deploy(s, stored)
		expectConflict(s, false)
		stop := deploy(s, wanted)
		time.Sleep(5 * time.Minute)
		expectConflict(s, true)
		stop()
		expectConflict(s, false)
	})
	older := rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}, Revision: 1}
	newer := rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed", "refunded"}}, Revision: 2}
	simulate(t, "an added type is rolled back", newer, func(s *service) {
		stop := deploy(s, newer)
		deploy(s, older)
		stop()
		expectConflict(s, false)
		_, err := s.newClient().Stream("orders").Append(s.Context(), rheo.Event{Type: "refunded"})
		s.must(err)
		time.Sleep(10 * time.Second)
		expectConflict(s, true)
		deploy(s, rheo.GroupConfig{Filter: rheo.FilterFor(rheo.Ignore("placed", "refunded")), Revision: 1})
		expectConflict(s, false)
	})
	simulate(t, "an operator has removed a type", newer, func(s *service) {
		operator := rheo.New(s.store, &rheo.Options{IsOperator: true})
		_, err := operator.Stream("orders").EnsureGroup(s.Context(), "billing", &rheo.GroupConfig{Filter: older.Filter})
		s.must(err)
		deploy(s, older)
		expectConflict(s, false)
		deploy(s, newer)
		expectConflict(s, true)
	})
	simulate(t, "the revision is raised", stored, func(s *service) {
		deploy(s, wanted)
		expectConflict(s, true)
		deploy(s, rheo.GroupConfig{Filter: wanted.Filter, Revision: 2})
		expectConflict(s, false)
	})
}
