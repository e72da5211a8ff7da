package cli

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestConsumeDrainLeavesAFailedEvent(t *testing.T) {
	t.Parallel()
	now := time.Now()
	s := withScheduled(t, rheo.ScheduledEvent{At: now, Event: rheo.Event{ID: "good"}}, rheo.ScheduledEvent{At: now, Event: rheo.Event{ID: "bad"}})
	s.ok("group", "create", "users", "mail", "--min-retry-delay", "1h")
	r := s.run("consume", "users", "mail", "--drain", "--exec", `[ $RHEO_ID = good ]`)
	if r.code != exitDone {
		t.Errorf("exit code %d", r.code)
	}
	contains(t, r.stderr, "1 acknowledged, 1 failed", "1 still waiting")
	contains(t, s.run("consume", "users", "mail", "--drain", "--until-empty").stderr, "not both")
}

func TestConsumeDrainFailsOnError(t *testing.T) {
	t.Parallel()
	s := withScheduled(t, rheo.ScheduledEvent{At: time.Now()})
	s.ok("group", "create", "users", "mail", "--min-retry-delay", "1h")
	job := []string{
		"consume", "users", "mail", "--drain", "--drain-timeout", "1h", "--drain-wait", "1m", "--fail-on-error",
		"--exec", "echo no route >&2; exit 3",
	}
	r := s.run(job...)
	if r.code != exitFailed {
		t.Errorf("exit code %d", r.code)
	}
	contains(t, r.stderr, "1 event failed; the last error:")
	if r := s.run(job...); r.code != exitDone {
		t.Errorf("exit code %d while the retry is not due", r.code)
	}
	contains(t, s.run("consume", "users", "mail", "--fail-on-error").stderr, "need --drain")
}
