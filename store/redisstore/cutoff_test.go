package redisstore_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock)}
	url := testservers.OwnRedis(t).URL() // so that it has few keys
	cutOptions, err := redis.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	cutOptions.Dialer = config.Cutter.Dial
	client := newClient(t, url)
	o := redisstore.Options{Prefix: newPrefix(), Clock: config.Clock, WithoutBlockingReads: true}
	config.Caller = openSubject(t, closeLater(t, redis.NewClient(cutOptions)), o).Store
	config.Other = openSubject(t, client, o).Store
	config.CountRecords = func(ctx context.Context) (n int, err error) {
		keys, err := client.Keys(ctx, o.Prefix+":{*").Result()
		for _, key := range keys {
			if !strings.Contains(key, ":deleted:") { // the marks of a deletion expire
				n++
			}
		}
		return n, err
	}
	cutoff.Run(t, config)
}

// Each partition has a script of its own. If Redis refuses one of them, the error must not say that nothing was stored.
func TestAppendThatStoresOnePartition(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 3)
	s.appendDirectly(t, s.eventsFor(1, 1)...)
	s.do(t, "del", s.prefix+":{orders:1}:log")
	stored, _, err := s.Append(t.Context(), store.AppendRequest{Stream: "orders"}, s.eventsFor(2, 2))
	if !errors.Is(err, rheo.ErrAmbiguous) || len(stored) != 3 || stored[0].Sequence != 2 || stored[1].Sequence != 0 {
		t.Errorf("stored %+v, %v; want a part, and ErrAmbiguous", stored, err)
	}
	if _, _, err := s.Append(t.Context(), store.AppendRequest{Stream: "orders"}, s.eventsFor(2, 2)); errors.Is(err, rheo.ErrAmbiguous) || err == nil {
		t.Errorf("the repeated call has stored nothing, and returned %v", err)
	}
}
