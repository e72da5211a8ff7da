package diagnosis_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestKeyStopsItsPartition(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	ordered := rheo.GroupConfig{Ordering: rheo.OrderingPartition}
	const stopped = `"verdict_text":"All keys in partition `
	simulate(t, "paused", ordered, func(s *service) {
		s.must(s.group.PauseKey(s.Context(), "acme", "unpaid", time.Time{}))
		s.must(s.group.PauseKey(s.Context(), "abe", "unpaid", time.Time{}))
		s.feed("ann", "bob")
		s.start(succeed, nil)
		s.expect(time.Minute+time.Second, "", "No work is overdue", "also holds up the other keys")
		s.add(1, "acme")
		s.expect(time.Second, "", "may be waiting behind")
		s.expect(time.Hour, "", stopped, "(paused), which stops partition ", `"value":"acme"`)
		s.must(s.group.Pause(s.Context(), "repair", time.Time{}))
		s.expect(time.Minute, "", "The group is paused")
	})
	simulate(t, "throttled", ordered, func(s *service) {
		s.feed("acme", "ann")
		s.start(forAcme(take(0, rheo.Throttle(time.Hour)), succeed), nil)
		s.expect(20*time.Minute, "", stopped, "(throttled), which stops partition ", "also holds up the other keys")
	})
}

func TestNoAttemptLimitIsPromised(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "an event without a handler", plain, func(s *service) {
		s.add(1, "acme")
		s.start(rheo.Route(), nil)
		s.expect(3*time.Minute, "warning", "failed on attempt 8 and")
		s.expect(time.Hour, "", "has 1 dead letter from the last")
	})
}
