package guides

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func dropPendingWork(ctx context.Context, stream *rheo.Stream) error {
	for e, err := range stream.Scheduled(ctx, rheo.Filter{}) {
		if err != nil {
			return err
		}
		if _, err := stream.Cancel(ctx, e.Key, e.Name); err != nil {
			return err
		}
	}
	groups, err := stream.Groups(ctx)
	if err != nil {
		return err
	}
	for _, group := range groups {
		if err := stream.Group(group.Name).Seek(ctx, rheo.End); err != nil {
			return err
		}
	}
	return nil
}

func TestStagingCopy(t *testing.T) {
	ctx := t.Context()
	client := rheotest.New(t, "users")
	users := client.Stream("users")
	mailer := newGroup(t, users, "mailer")
	_, err := users.Append(ctx, rheo.Event{ID: "retrying"})
	must(t, err)
	failOnce := func(context.Context, *rheo.Delivery) error {
		return rheo.RetryAfter(time.Hour, errors.New("no mail server"))
	}
	_, err = rheo.NewConsumer(mailer, failOnce, nil).Drain(ctx)
	must(t, err)
	_, err = users.Append(ctx, rheo.Event{ID: "waiting"})
	must(t, err)
	now := time.Now()
	_, err = users.Schedule(ctx,
		rheo.ScheduledEvent{At: now.Add(-time.Hour), Name: "overdue"},
		rheo.ScheduledEvent{At: now.Add(time.Hour), Name: "reminder", Event: rheo.Event{Key: "ada"}},
		rheo.ScheduledEvent{At: now.Add(time.Hour), Event: rheo.Event{Timestamp: now.Add(-time.Hour)}})
	must(t, err)

	must(t, dropPendingWork(ctx, users))

	rheotest.Advance(t, client, 72*time.Hour)
	result, err := rheo.NewConsumer(mailer, finishEvent, nil).Drain(ctx)
	must(t, err)
	expect(t, result.Finished, "0")
	info, err := mailer.Info(ctx)
	must(t, err)
	expect(t, info.Unfinished, "0")
	expect(t, listIDs(t, users), "[retrying waiting]")
}
