package redisstore

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
)

// TestScriptsEndOnASlowServer runs the scripts that read the pending list with a clock that is 100 ms later at each look. It makes a
// script fail that looks a hundred times.
func TestScriptsEndOnASlowServer(t *testing.T) {
	const hurried = `looks = looks + 1
  assert(looks < 100, 'the script waits for the clock')
  local time = call('TIME')
  time[2] = time[2] + looks * 100000`
	for _, s := range []*script{listPendingScript, fetchScript, describeGroupScript, changeWaitingScript} {
		before := *s
		t.Cleanup(func() { *s = before })
		s.hash, s.text = "unknown", "local looks = 0\n"+strings.Replace(s.text, "local time = call('TIME')", hurried, 1)
		if !strings.Contains(s.text, hurried) {
			t.Fatal("the scripts read the time in another way")
		}
	}
	options, err := redis.ParseURL(testservers.OwnRedis(t).URL())
	if err != nil {
		t.Fatal(err)
	}
	client := redis.NewClient(options)
	defer client.Close()
	s := New(client, nil)
	defer s.Close()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, orders := t.Context(), rheo.New(s, nil).Stream("orders")
	check(rheo.New(s, nil).EnsureStream(ctx, "orders", nil))
	check(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey}))
	check(orders.Append(ctx, rheo.Event{Key: "a"}, rheo.Event{Key: "a"}))
	for range 2 {
		_, _, err := s.Fetch(ctx, store.FetchRequest{Stream: "orders", Group: "g", Consumer: "c", Max: 1, LeaseDuration: 1 << 40})
		check(nil, err)
	}
	check(orders.Group("g").Info(ctx))
	check(s.Repair(ctx, store.RepairRequest{Stream: "orders", Group: "g", Action: store.RetryNow}))
	if pending, err := s.Pending(ctx, store.PendingRequest{Stream: "orders", Group: "g", Limit: 10}); err != nil || len(pending) != 2 {
		t.Errorf("the pending events are %v, %v", pending, err)
	}
}
