package rheo_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestAppendDueCountsNoDroppedEvent(t *testing.T) {
	t.Parallel()
	s := newTraceShop(t)
	for _, id := range []string{"taken", "free"} {
		s.check(errorOf(s.orders.Schedule(t.Context(), rheo.ScheduledEvent{Event: rheo.Event{ID: id}, At: time.Unix(1, 0)})))
	}
	s.add(s.orders, rheo.Event{ID: "taken", Type: "other"})
	if n, err := s.orders.AppendDue(t.Context()); n != 1 || err != nil {
		t.Errorf("got %d, %v; want 1", n, err)
	}
}
