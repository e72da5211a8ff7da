package mongostore_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

func TestCommandsOfTrimForManyPartitions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	var commands atomic.Int64
	monitor := &event.CommandMonitor{Started: func(context.Context, *event.CommandStartedEvent) { commands.Add(1) }}
	s := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{})
	stream, err := s.client.EnsureStream(t.Context(), "many", &rheo.StreamConfig{Partitions: 64, MaxAge: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Append(t.Context(), slices.Repeat([]rheo.Event{{Timestamp: time.Now().Add(-2 * time.Hour)}}, 500)...); err != nil {
		t.Fatal(err)
	}
	before := commands.Load()
	removed, err := stream.Trim(t.Context())
	used := commands.Load() - before
	if err != nil || removed != 500 || used > 30 {
		t.Errorf("%d commands have removed %d events: %v", used, removed, err)
	}
}
