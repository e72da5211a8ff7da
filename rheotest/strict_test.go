package rheotest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func TestConsumeLeavesBlockedEvents(t *testing.T) {
	for name, c := range map[string]struct {
		ordering   rheo.Ordering
		err        error
		unfinished int64
	}{
		"a rejection blocks its key":       {rheo.OrderingKey, rheo.Reject(errDown), 2},
		"a rejection blocks its partition": {rheo.OrderingPartition, rheo.Reject(errDown), 3},
		"an error never ends":              {rheo.OrderingKey, errDown, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stream, err := rheotest.New(t).EnsureStream(t.Context(), "prices", nil)
				if err != nil {
					t.Fatal(err)
				}
				config := &rheo.GroupConfig{Ordering: c.ordering, StrictOrder: true, MaxRetryDelay: time.Second}
				group, err := stream.EnsureGroup(t.Context(), "index", config)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := stream.Append(t.Context(), rheo.Event{Key: "a"}, rheo.Event{Key: "a"}, rheo.Event{Key: "b"}); err != nil {
					t.Fatal(err)
				}
				results := rheotest.Consume(t, group, func(_ context.Context, d *rheo.Delivery) error {
					if d.Sequence == 1 {
						return c.err
					}
					return nil
				})
				info, err := group.Info(t.Context())
				if err != nil || info.Unfinished != c.unfinished || results[0].String() != "retry: down" {
					t.Errorf("%d events are unfinished after %v: %v", info.Unfinished, results, err)
				}
			})
		})
	}
}
