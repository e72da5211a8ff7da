package redisstore_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
)

func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	url := testservers.OwnRedis(t).URL()
	stopped, err := redis.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	stopped.Dialer = cutter.Dial
	o := redisstore.Options{Prefix: newPrefix(), Clock: config.Clock, WithoutBlockingReads: true}
	config.First.Store = openSubject(t, closeLater(t, redis.NewClient(stopped)), o).Store
	config.Second.Store = openSubject(t, newClient(t, url), o).Store
	cutoff.RunPairs(t, config)
}

// A change writes to the partitions before it learns that another change has overtaken it. A fetch in between must not
// find the filter and the ordering from before both.
func TestOvertakenChangeUndoesNothing(t *testing.T) {
	t.Parallel()
	must := func(_ *rheo.Group, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	o := redisstore.Options{Prefix: newPrefix(), WithoutBlockingReads: true}
	url := testservers.OwnRedis(t).URL()
	consumer := openSubject(t, newClient(t, url), o)
	consumer.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"old"}}})
	consumer.fetchEvents(t, "g", 1) // it caches the filter
	deploy := rheo.New(openSubject(t, newClient(t, url), o).Store, nil).Stream("orders")
	lateClient := newClient(t, url)
	late := openSubject(t, lateClient, o)

	var got []int64
	overtake := sync.OnceFunc(func() {
		must(deploy.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"old", "new"}}}))
		must(nil, deploy.Group("g").SetOrdering(t.Context(), rheo.OrderingKey))
		consumer.appendKeyed(t, 2, oneKey("new"))
	})
	lateClient.AddHook(beforeScript(overtake))
	lateClient.AddHook(afterScript(func() error {
		got = append(got, sequencesOf(consumer.fetchEvents(t, "g", 1))...)
		return nil
	}))
	must(nil, late.EnsureGroup(t.Context(), "orders", "g", rheo.GroupConfig{MaxAttempts: 7}, []int64{0}))
	if !slices.Equal(got, []int64{1}) {
		t.Errorf("fetched the events %v, want only the first of the key", got)
	}
}

// beforeScript is a hook that runs before each script.
type beforeScript func()

func (beforeScript) DialHook(next redis.DialHook) redis.DialHook { return next }

func (beforeScript) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f beforeScript) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, c redis.Cmder) error {
		if strings.HasPrefix(c.Name(), "eval") {
			f()
		}
		return next(ctx, c)
	}
}
