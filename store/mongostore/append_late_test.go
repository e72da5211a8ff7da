package mongostore_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// A process stalls for a minute at its insert. Meanwhile another one appends some events one by one, and retention removes the first two of the
// log. The stalled append must report an error or keep its events, and each of them must be in the log once after a repeat.
func TestStalledAppendIsNotLost(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, c := range []struct {
		name           string
		afterInsert    bool
		own, others    []string
		wantErr        error
		wantAfterwards []string
	}{
		{"its place is freed", false, []string{"a"}, []string{"x", "y"}, rheo.ErrAmbiguous, []string{"y", "a"}},
		{"it overlaps later commits", false, []string{"a", "b", "c"}, []string{"x", "y"}, rheo.ErrAmbiguous, []string{"y", "a", "b", "c"}},
		{"its place is taken", false, []string{"a"}, []string{"x"}, nil, []string{"a"}},
		{"retention removes its first event", true, []string{"a", "b"}, []string{"x"}, nil, []string{"b", "x"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var meanwhile atomic.Pointer[func()]
			stall := func(command string, isAfter bool) {
				if command != "insert" || isAfter != c.afterInsert {
					return
				}
				f := meanwhile.Swap(nil)
				if f != nil {
					(*f)()
				}
			}
			monitor := &event.CommandMonitor{
				Started:   func(_ context.Context, e *event.CommandStartedEvent) { stall(e.CommandName, false) },
				Succeeded: func(_ context.Context, e *event.CommandSucceededEvent) { stall(e.CommandName, true) },
			}
			slow := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{WithoutChangeStream: true})
			slow.create(t, "s", 1)
			slow.append(t, "s", eventsFor(0, "old")...)
			other := slow.newNeighbor(t)
			meanwhile.Store(new(func() {
				slow.clock.Advance(time.Minute)
				for _, id := range c.others {
					other.append(t, "s", eventsFor(0, id)...)
				}
				_, err := other.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{2}, Limit: 2})
				noError(t, err)
			}))
			_, _, err := slow.tryAppend(t.Context(), "s", eventsFor(0, c.own...)...)
			if !errors.Is(err, c.wantErr) {
				t.Fatalf("got %v, want %v", err, c.wantErr)
			}
			if err != nil {
				slow.append(t, "s", eventsFor(0, c.own...)...)
			}
			expectIDs(t, "log", other.newNeighbor(t).readIDs(t, "s"), c.wantAfterwards)
		})
	}
}
