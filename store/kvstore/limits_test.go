package kvstore_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/kvstore"
)

// rowCounter counts how often a row of waiting events is written.
type rowCounter struct {
	*faultyDB
	writes atomic.Int64
}

func (c *rowCounter) Update(_ context.Context, run func(kvstore.Tx) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return run(c)
}

func (c *rowCounter) Put(key string, value []byte) error {
	if strings.Contains(key, "/waiting/") && strings.Contains(key, "/all/") {
		c.writes.Add(1)
	}
	return c.faultyDB.Put(key, value)
}

// The keys alternate, so each event needs a row of its own. The rows are the same in all stores but Redis.
func TestEventThatWaitsForItsRateIsWrittenThreeTimes(t *testing.T) {
	t.Parallel()
	const events = 120
	for _, name := range []string{"Rate", "RatePerKey"} {
		synctest.Test(t, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			rate, err := rheo.ParseRate("2/s")
			must(err)
			config := &rheo.GroupConfig{Rate: rate}
			if name == "RatePerKey" {
				config = &rheo.GroupConfig{RatePerKey: rate}
			}
			config.Ordering = rheo.OrderingNone
			db := &rowCounter{faultyDB: newDB(storeparts.SystemClock())}
			stream, err := rheo.New(kvstore.New(db, nil), &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(t.Context(), "s", nil)
			must(err)
			group, err := stream.EnsureGroup(t.Context(), "g", config)
			must(err)
			_, err = stream.Append(t.Context(), slices.Repeat([]rheo.Event{{Key: "ann"}, {Key: "bob"}, {Key: "cid"}}, events/3)...)
			must(err)

			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var calls atomic.Int64
			must(rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
				if calls.Add(1) == events {
					stop()
				}
				return nil
			}, nil).Run(ctx))
			if writes := db.writes.Load(); writes < events/2 || writes > 3*events {
				t.Errorf("%s: %d events were written %d times", name, events, writes)
			}
		})
	}
}
