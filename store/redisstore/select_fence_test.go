package redisstore_test

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
)

// A fetch applies the filter between two scripts. If the filter is widened at that point, the fetch must not skip the
// events that the old filter excluded. Older releases widen a filter without changing the fencing token, so a seek or
// replay that follows must invalidate the selection by itself.
func TestChangeInvalidatesSelection(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"filter", "seek", "replay"} {
		t.Run(change, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			url := testservers.Redis(t).URL()
			o := redisstore.Options{Prefix: newPrefix(), WithoutBlockingReads: true}
			s := openSubject(t, newClient(t, url), o)
			s.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"old"}}})
			client := newClient(t, url)
			consumer := openSubject(t, client, o)
			consumer.fetchEvents(t, "g", 10) // caches the filter
			s.appendEvents(t, rheo.Event{Key: "new"}, rheo.Event{Key: "old"})
			s.do(t, "hset", s.key("g:g"), "fence", 7)

			client.AddHook(afterScript(sync.OnceValue(func() error {
				wider := rheo.Filter{Keys: []string{"old", "new"}}
				group, err := s.orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: wider})
				if err != nil || change == "filter" {
					return err
				}
				resetErr := s.redis.HSet(ctx, s.key("g:g"), "fence", 7).Err() // as an older release would leave it
				if change == "seek" {
					err = group.Seek(ctx, rheo.Beginning)
				} else {
					_, err = group.Replay(ctx, wider)
				}
				return errors.Join(resetErr, err)
			})))
			got := sequencesOf(slices.Concat(consumer.fetchEvents(t, "g", 10), s.fetchEvents(t, "g", 10)))
			if !slices.Equal(got, []int64{1, 2}) {
				t.Errorf("fetched the events %v, want both", got)
			}
		})
	}
}
