package diagnosis_test

import (
	"context"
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

func (s *service) find(cause diagnosis.Cause) diagnosis.Finding {
	s.Helper()
	findings := diagnosis.Diagnose(s.read(nil)).Findings
	i := slices.IndexFunc(findings, func(f diagnosis.Finding) bool { return f.Cause == cause })
	if i < 0 {
		s.Fatalf("no finding %s in %+v", cause, findings)
	}
	return findings[i]
}

// expectAdvice checks a finding's command, such as "group resume --key acme", and parts of its advice.
func (s *service) expectAdvice(cause diagnosis.Cause, command string, parts ...string) diagnosis.Finding {
	s.Helper()
	f := s.find(cause)
	got := ""
	if c := f.Command; c != nil {
		got = strings.TrimSpace(c.Name + " " + c.Flag + " " + c.Value)
	}
	if got != command || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(f.Advice, part) }) {
		s.Errorf("%s advises %q with the command %q, want %q with %q", cause, f.Advice, got, parts, command)
	}
	return f
}

func (s *service) pauseKey(key string) {
	s.must(s.group.PauseKey(s.Context(), key, "has not paid", time.Time{}))
}

func (s *service) pauseGroup() { s.must(s.group.Pause(s.Context(), "repairs", time.Time{})) }

func (s *service) follow(c *diagnosis.Command) {
	var err error
	switch {
	case c.Name == "retry-now":
		_, err = s.group.RetryNow(s.Context())
	case c.Flag == "--key":
		err = s.group.ResumeKey(s.Context(), c.Value)
	default:
		err = s.group.Resume(s.Context())
	}
	s.must(err)
	s.pass(10 * time.Second)
}

func withLongBackoff(config rheo.GroupConfig) rheo.GroupConfig {
	config.MinRetryDelay = time.Hour
	return config
}

func TestAdviceForPausedFailuresWorks(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, c := range map[string]struct {
		config rheo.GroupConfig
		cause  diagnosis.Cause
		behind int
	}{
		"strict":    {strict, diagnosis.KeyBlocked, 3},
		"busy key":  {strict, diagnosis.KeyBlocked, 1200},
		"partition": {rheo.GroupConfig{Ordering: rheo.OrderingPartition}, diagnosis.Retrying, 3},
		"unordered": {plain, diagnosis.Retrying, 0},
	} {
		simulate(t, name, withLongBackoff(c.config), func(s *service) {
			var isFixed atomic.Bool
			s.add(1+c.behind, "acme")
			s.start(func(ctx context.Context, d *rheo.Delivery) error {
				if isFixed.Load() {
					return nil
				}
				return fail(ctx, d)
			}, nil)
			s.pass(time.Minute)
			s.pauseKey("another")
			if f := s.expectAdvice(c.cause, "retry-now", "the consumers will"); strings.Contains(f.Advice, "paused") {
				s.Errorf("the pause of another key is in the advice %q", f.Advice)
			}
			s.pauseKey("acme")
			s.pauseGroup()
			isFixed.Store(true)
			f := s.expectAdvice(c.cause, "group resume", "The group is paused", `The key "acme" is paused`)
			if strings.Contains(f.Advice, "by themselves") || strings.Contains(f.Detail, "is due for a retry") {
				s.Errorf("the finding promises a retry: %+v", f)
			}
			s.follow(f.Command)
			s.follow(s.expectAdvice(c.cause, "group resume --key acme", `The key "acme" is paused`).Command)
			s.follow(s.expectAdvice(c.cause, "retry-now").Command)
			if left := s.read(nil).Group.Unfinished; left > 0 {
				s.Errorf("%d events are left after all advice was followed", left)
			}
		})
	}
}

func TestAdviceNamesPauses(t *testing.T) {
	t.Parallel()
	simulate(t, "one of two failing keys", withLongBackoff(strict), func(s *service) {
		s.add(1, "acme")
		s.add(1, "bob")
		s.start(fail, nil)
		s.pass(time.Minute)
		s.pauseKey("acme")
		s.expectAdvice(diagnosis.KeyBlocked, "retry-now", `The key "acme" is paused`, "the other events will continue")
	})
	simulate(t, "a key beyond the listed limits", withLongBackoff(strict), func(s *service) {
		s.add(1, "acme")
		s.start(fail, nil)
		s.pass(time.Minute)
		for i := range 30 {
			s.pauseKey(fmt.Sprint(i))
		}
		s.must(s.group.PauseKey(s.Context(), "acme", "briefly", time.Now().Add(time.Hour)))
		s.expectAdvice(diagnosis.KeyBlocked, "group resume --key acme")
	})
	simulate(t, "an open circuit breaker", plain, func(s *service) {
		s.add(50, "acme")
		s.feed("other")
		s.start(forAcme(fail, succeed), nil)
		s.pass(30 * time.Second)
		s.pauseKey("acme")
		s.expectAdvice(diagnosis.SomeFailing, "group resume --key acme")
	})
	simulate(t, "an outage", plain, func(s *service) {
		s.add(200, "")
		s.start(fail, nil)
		s.pass(30 * time.Second)
		s.pauseGroup()
		s.expectAdvice(diagnosis.AllFailing, "group resume", "The group is paused")
	})
	simulate(t, "a throttle", withLongBackoff(plain), func(s *service) {
		s.add(1, "acme")
		s.start(forAcme(fail, take(0, rheo.ThrottleGroup(time.Hour))), nil)
		s.pass(time.Minute)
		s.add(1, "bob")
		s.pass(time.Minute)
		s.expectAdvice(diagnosis.Retrying, "group resume", "A handler has throttled the group")
		s.pauseGroup()
		s.expectAdvice(diagnosis.Throttled, "", "The group is paused")
	})
	simulate(t, "dead letters and a paused key", plain, func(s *service) {
		s.add(1, "acme")
		s.start(rejectPrice, nil)
		s.pass(time.Minute)
		s.pauseKey("acme")
		s.expectAdvice(diagnosis.DeadLetters, "dead-letters", `The key "acme" is paused`)
		s.pauseGroup()
		f := s.expectAdvice(diagnosis.KeyPaused, "group resume --key acme", "The group is paused")
		if strings.Contains(f.Detail, "not affected") {
			s.Errorf("the detail is %q", f.Detail)
		}
	})
}
