package redisstore_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/redisstore"
)

// findKeys returns the keys with a prefix, from all servers.
func findKeys(t *testing.T, client redis.UniversalClient, prefix string) (keys []string) {
	t.Helper()
	var mu sync.Mutex
	add := func(ctx context.Context, server *redis.Client) error {
		found, err := server.Keys(ctx, prefix+":*").Result()
		mu.Lock()
		defer mu.Unlock()
		keys = append(keys, found...)
		return err
	}
	var err error
	if cluster, ok := client.(*redis.ClusterClient); ok {
		err = cluster.ForEachMaster(t.Context(), add)
	} else {
		err = add(t.Context(), client.(*redis.Client))
	}
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// backUpKeys copies the keys with a prefix. Restore replaces them by the copy.
func backUpKeys(t *testing.T, client redis.UniversalClient, prefix string) (restore func()) {
	t.Helper()
	dumps := make(map[string]string)
	for _, key := range findKeys(t, client, prefix) {
		var err error
		if dumps[key], err = client.Dump(t.Context(), key).Result(); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		t.Helper()
		var err error
		for _, key := range findKeys(t, client, prefix) {
			err = errors.Join(err, client.Del(t.Context(), key).Err())
		}
		for key, dump := range dumps {
			err = errors.Join(err, client.Restore(t.Context(), key, 0, dump).Err())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFetchReportsShorterLog(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g")
	restore := backUpKeys(t, s.redis, s.prefix)
	s.appendEvents(t, newEvents(3)...)
	s.fetchEvents(t, "g", 1)
	restore()
	for _, want := range []int{1, 0} {
		if _, report := s.fetchReport(t, 1, false); len(report.Shortened) != want {
			t.Errorf("the fetch reports the partitions %v as shorter, want %d", report.Shortened, want)
		}
	}
}

// failoverHook calls a function after the next XRANGE.
type failoverHook struct{ then func() }

func (*failoverHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*failoverHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *failoverHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if cmd.Name() == "xrange" && h.then != nil {
			then := h.then
			h.then = nil
			then()
		}
		return err
	}
}

// TestFailoverAfterSelection gives the sequences of events that the filter has excluded to others, before the fetch has passed them.
func TestFailoverAfterSelection(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{WithoutBlockingReads: true})
	s.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"wanted"}}})
	restore := backUpKeys(t, s.redis, s.prefix)
	s.appendKeyed(t, 5, oneKey("other")) // too many for the script to read
	s.redis.AddHook(&failoverHook{func() {
		restore()
		s.appendKeyed(t, 5, oneKey("wanted"))
	}})
	expectSequences(t, "after the failover", s.fetchPast(t, 10), 1, 2, 3, 4, 5)
}
