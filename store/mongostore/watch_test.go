package mongostore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo/store/mongostore"
)

// TestChangeStream checks that a process receives hints about the appends of another one.
func TestChangeStream(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	watching := s.newStore(t)
	hints, stop := watching.Notify("s")
	defer stop()
	deadline := time.After(20 * time.Second)
	for i := 0; ; i++ {
		s.append(t, "s", eventsFor(0, fmt.Sprint(i))...)
		select {
		case <-hints:
			if poll := watching.Capabilities().Timing.PollInterval; poll != 3*time.Second {
				t.Errorf("with a change stream, the poll interval is %v", poll)
			}
			return
		case <-time.After(200 * time.Millisecond): // the change stream may not have been open yet
		case <-deadline:
			t.Fatal("there was no hint")
		}
	}
}
