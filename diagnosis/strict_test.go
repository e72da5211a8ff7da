package diagnosis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

var (
	strict      = rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}
	rejectPrice = take(time.Millisecond, rheo.Reject(errors.New("no such price")))
)

func (s *service) expectNo(report diagnosis.Report, cause diagnosis.Cause) {
	s.Helper()
	if slices.ContainsFunc(report.Findings, func(f diagnosis.Finding) bool { return f.Cause == cause }) {
		s.Errorf("unexpected finding %s: %+v", cause, report.Findings)
	}
}

func TestVerdictWithStrictOrder(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	const blocked = `"cause":"key_blocked","severity":"warning"`
	simulate(t, "a blocked key in a quiet group only warns", strict, func(s *service) {
		s.add(50, "acme")
		s.start(rejectPrice, nil)
		s.expect(6*time.Minute, diagnosis.Warning, blocked, "49 later events", "no such price", "give-up --id", "may_give_up")
	})
	simulate(t, "giving up is the last advice for a blocked key", strict, func(s *service) {
		s.add(2, "acme")
		s.start(rejectPrice, nil)
		advice := s.expect(6*time.Minute, diagnosis.Warning, blocked).Findings[0].Advice
		lastSentence := advice[strings.LastIndex(advice, ". ")+1:]
		if !strings.HasPrefix(advice, "Fix the cause") || !strings.Contains(lastSentence, "give-up --id") {
			s.Errorf("the advice is %q", advice)
		}
	})
	simulate(t, "a blocked key does not hide calls that hang", strict, func(s *service) {
		s.add(50, "acme")
		s.start(forAcme(rejectPrice, hang), nil)
		s.add(5, "ann")
		s.add(20, "")
		s.expect(12*time.Minute, diagnosis.Critical)
	})
	simulate(t, "dead letters in an ordered group", rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(s *service) {
		s.add(50, "acme")
		s.start(rejectPrice, nil)
		s.expect(6*time.Minute, diagnosis.Critical, "all_failing", "then redrive the dead letters")
	})
}

func TestLongIncidentsWithStrictOrder(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	simulate(t, "a busy blocked key is not falling behind", strict, func(s *service) {
		s.feed("acme", "other")
		s.start(forAcme(rejectPrice, succeed), nil)
		report := s.expect(40*time.Minute, diagnosis.Warning, `"cause":"key_blocked","severity":"warning"`)
		s.expectNo(report, diagnosis.FallingBehind)
	})
	simulate(t, "a bad deploy pages, and its rollback needs no operator", strict, func(s *service) {
		var isFixed atomic.Bool
		s.start(func(ctx context.Context, d *rheo.Delivery) error {
			if isFixed.Load() {
				return nil
			}
			return rejectPrice(ctx, d)
		}, nil)
		for key := range 200 {
			s.add(5, fmt.Sprint(key))
		}
		s.expect(6*time.Minute, diagnosis.Critical, "all_failing", "no such price")
		isFixed.Store(true)
		s.expectNo(s.expect(10*time.Minute, ""), diagnosis.KeyBlocked)
	})
}
