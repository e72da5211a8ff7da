package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/profile"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// argumentLimit fails the test at a request that ElastiCache Serverless would refuse.
type argumentLimit struct{ t *testing.T }

func (l argumentLimit) check(commands ...redis.Cmder) {
	for _, c := range commands {
		if n := len(c.Args()); n > 3999 {
			l.t.Errorf("%s has %d arguments", c.Name(), n)
		}
	}
}

func (l argumentLimit) DialHook(next redis.DialHook) redis.DialHook { return next }

func (l argumentLimit) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, c redis.Cmder) error {
		l.check(c)
		return next(ctx, c)
	}
}

func (l argumentLimit) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, commands []redis.Cmder) error {
		l.check(commands...)
		return next(ctx, commands)
	}
}

func TestProfileArgumentLimit(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	limited := newClient(t, testservers.Redis(t).URL()+"?read_timeout=1m") // its large calls are slow on a busy machine
	limited.AddHook(argumentLimit{t})
	s := redisstore.New(limited, &redisstore.Options{Prefix: newPrefix()})
	defer s.Close()
	profile.Run(t, s)

	const many = 5000
	client := rheo.New(faultstore.WithLongTimeouts(s), nil)
	stream := client.Stream("large")
	must(client.EnsureStream(ctx, "large", &rheo.StreamConfig{Partitions: 1, MaxEvents: 1}))
	must(stream.EnsureGroup(ctx, "g", nil))
	events := make([]rheo.Event, many)
	later := make([]rheo.ScheduledEvent, many)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint(i, ":é"), Payload: rheo.JSON(i)}
		later[i].At = time.Now().Add(-time.Minute)
	}
	must(stream.Append(ctx, events...))
	must(stream.Append(ctx, events...))
	must(stream.Schedule(ctx, later...))
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{Stream: "large", Group: "g", Max: many, LeaseDuration: time.Hour})
	if err != nil || len(deliveries) != many {
		t.Fatal(len(deliveries), err)
	}
	settle := store.SettleRequest{Stream: "large", Group: "g"}
	for i, d := range deliveries {
		if d.ID != events[i].ID || string(d.Payload) != string(events[i].Payload) {
			t.Fatalf("event %d is %+v", i, d.Event)
		}
		outcome := []store.Outcome{store.Acknowledge, store.Reject}[i%2]
		settle.Settlements = append(settle.Settlements, store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: d.ID})
	}
	errs, err := s.Settle(ctx, settle)
	must(nil, errors.Join(append(errs, err)...))
	must(stream.Group("g").RedriveAll(ctx, rheo.Filter{}))

	names := make([]string, many)
	for i := range names {
		names[i] = fmt.Sprint("g", i)
	}
	for _, name := range names[:500] { // a trim names the keys of all groups
		must(stream.EnsureGroup(ctx, name, &rheo.GroupConfig{Start: rheo.End}))
	}
	if groups, err := s.Groups(ctx, "large", names...); err != nil || len(groups) != 500 {
		t.Errorf("%d groups, %v", len(groups), err)
	}
	got, err := rheo.NewConsumer(stream.Group("g"), func(context.Context, *rheo.Delivery) error { return nil }, nil).Drain(ctx)
	if want := (rheo.DrainResult{Finished: many/2 + many}); err != nil || got != want {
		t.Errorf("%+v, %v; want %+v", got, err, want)
	}
	if info, err := stream.Info(ctx); err != nil || info.Events != many {
		t.Errorf("the log has %d events, %v; want those that the new groups have not finished", info.Events, err)
	}
	due := make([]store.GroupName, 0, 2000)
	for i := range cap(due) {
		due = append(due, store.GroupName{Stream: "large", Group: names[i%500]})
	}
	must(s.FindDue(ctx, due))
}
