package mongostore_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

// A process that has just started describes twelve streams with as many commands as two.
func TestCommandsForManyStreams(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var commands atomic.Int64
	monitor := &event.CommandMonitor{Started: func(_ context.Context, e *event.CommandStartedEvent) {
		if e.CommandName == "find" || e.CommandName == "aggregate" || e.CommandName == "getMore" {
			commands.Add(1)
		}
	}}
	s := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{})
	var counts []int64
	for i := range 12 {
		name := fmt.Sprint("tenant-", i)
		if i%5 == 0 { // a stream that is created again has a log with another name
			s.create(t, name, 1)
			if err := s.DeleteStream(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		s.create(t, name, 2, "g")
		s.append(t, name, eventsFor(1, "e")...)
		if i != 1 && i != 11 {
			continue
		}
		client := s.newStore(t).client
		before := commands.Load()
		streams, err := client.Streams(t.Context())
		if err != nil || len(streams) != i+1 || streams[i].Events != 1 {
			t.Fatalf("streams: %v, %v", streams, err)
		}
		groups, err := client.Groups(t.Context())
		if err != nil || len(groups) != i+1 || groups[i].Unfinished != 1 {
			t.Fatalf("groups: %v, %v", groups, err)
		}
		counts = append(counts, commands.Load()-before)
	}
	if counts[0] != counts[1] {
		t.Errorf("two streams need %d commands, and twelve %d", counts[0], counts[1])
	}
}
