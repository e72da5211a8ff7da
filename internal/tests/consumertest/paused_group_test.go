package consumertest

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestConsumersWaitWhileTheGroupIsPaused(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		run := b.start(newBlocked(time.Minute).handle, nil)
		b.append("begun")
		b.pass(time.Second)
		b.must(b.group.Pause(b.t.Context(), "repair", time.Time{}))
		b.append("waits")
		b.pass(time.Hour)
		b.expectLag(1)
		if idle := b.info().Idle; idle > 2*time.Minute {
			b.t.Errorf("the paused group seems to have had no consumer for %v", idle)
		}
		b.must(b.group.Resume(b.t.Context()))
		b.pass(time.Minute + time.Millisecond)
		b.expectLag(0)

		b.must(b.group.Pause(b.t.Context(), "night", time.Now().Add(time.Hour)))
		b.append("next")
		b.pass(time.Hour)
		b.expectLag(1)
		b.pass(2 * time.Minute)
		b.expectLag(0)
		run.stop()
	})
}
