package maintenance

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo/store"
)

// MongoDB's interval becomes shorter when its change stream closes. A longer delay would postpone the next poll.
func TestDelaysFitShorterInterval(t *testing.T) {
	t.Parallel()
	due := []store.GroupName{{Group: "a"}, {Group: "b"}, {Group: "c"}}
	groups := spreadWakeUps(due, nil, 3*time.Second)
	if groups[due[2]].delay <= time.Second {
		t.Fatalf("the last group has a delay of only %v", groups[due[2]].delay)
	}
	for name, g := range spreadWakeUps(due, groups, time.Second) {
		if g.delay >= time.Second {
			t.Errorf("%s is woken after %v", name.Group, g.delay)
		}
	}
}
