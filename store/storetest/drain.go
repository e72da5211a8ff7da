package storetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Drain has no store method of its own. It relies on a fetch coming back empty only when nothing is due.
func drainCases() []testCase {
	return []testCase{
		{name: "Drain leaves a failed event to the next run", run: func(s *subject) { drainWithFailure(s, rheo.OrderingNone, 1) }},
		{name: "Drain leaves the key of a failed event", run: func(s *subject) { drainWithFailure(s, rheo.OrderingKey, 11) }},
		{name: "Drain handles an event that has outlasted its deadline last", run: drainOverrun},
		{name: "Drain appends due events and applies retention", needs: []ability{scheduler}, run: drainAndTrim},
	}
}

// untimedFetches ignores the consumer's fetch timeout, which a busy machine can exceed. A fetch that times out may
// leave its events leased, which would make Drain's result inexact.
type untimedFetches struct {
	rheo.Store
	subject *subject
}

func (u untimedFetches) Unwrap() rheo.Store { return u.Store }

func (u untimedFetches) Fetch(_ context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	return u.Store.Fetch(u.subject.Context(), r)
}

func (s *subject) groupToDrain() *rheo.Group {
	quiet := &rheo.Options{Logger: slog.New(slog.DiscardHandler)}
	return rheo.New(untimedFetches{s.store, s}, quiet).Stream(s.stream.Name()).Group("g")
}

func (s *subject) checkDrain(handler rheo.Handler, want rheo.DrainResult) {
	s.Helper()
	got, err := rheo.NewConsumer(s.groupToDrain(), handler, nil).Drain(s.Context())
	s.noError(err)
	equal(s, "result of Drain", got, want)
}

func drainWithFailure(s *subject, ordering rheo.Ordering, waiting int64) {
	s.createStream(3)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering, MinRetryDelay: time.Hour})
	events := make([]rheo.Event, 201)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("e", i), Key: fmt.Sprint("k", i%20)}
	}
	s.appendEvents(events...)
	handler := func(_ context.Context, d *rheo.Delivery) error {
		if d.ID == "e0" && d.Attempt == 1 {
			return errors.New("the service is down")
		}
		return nil
	}
	s.checkDrain(handler, rheo.DrainResult{Finished: 201 - waiting, Failed: 1, LastError: "the service is down", Waiting: waiting})
	s.checkDrain(handler, rheo.DrainResult{Waiting: waiting})
	_, err := s.stream.Group("g").RetryNow(s.Context())
	s.noError(err)
	s.checkDrain(handler, rheo.DrainResult{Finished: waiting})
}

// drainOverrun imitates a handler that ran past Drain's deadline, whose event the next Drain must handle last. This
// relies on a release preserving the last error, and on RetryNow cancelling the release's delay.
func drainOverrun(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendEvents(rheo.Event{ID: "long", Key: "a"})
	group := s.groupToDrain()
	const reason = "the handler has worked past the deadline of Drain"
	overrun := func(context.Context, *rheo.Delivery) error { return rheo.RetryAfter(time.Hour, errors.New(reason)) }
	s.checkDrain(overrun, rheo.DrainResult{Failed: 1, LastError: reason, Waiting: 1})
	_, err := group.RetryNow(s.Context())
	s.noError(err)
	s.appendEvents(rheo.Event{ID: "behind", Key: "a"}, rheo.Event{ID: "b1", Key: "b"}, rheo.Event{ID: "b2", Key: "b"})
	ctx, cancel := context.WithTimeout(s.Context(), time.Hour)
	defer cancel()
	var handled []string
	_, err = rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
		handled = append(handled, d.ID+":"+d.LastError)
		return nil
	}, &rheo.ConsumerOptions{Concurrency: 1}).Drain(ctx)
	s.noError(err)
	equal(s, "handled events", fmt.Sprint(handled), "[b1: b2: long:"+reason+" behind:]")
}

func drainAndTrim(s *subject) {
	s.ensureConfig(rheo.StreamConfig{Partitions: 1, MaxEvents: 2})
	s.createGroup("g", rheo.GroupConfig{})
	s.appendEvents(make([]rheo.Event, 5)...)
	_, err := s.stream.Schedule(s.Context(), rheo.ScheduledEvent{At: time.Unix(1, 0)})
	s.noError(err)
	s.checkDrain(func(context.Context, *rheo.Delivery) error { return nil }, rheo.DrainResult{Finished: 6})
	equal(s, "events in the log", s.streamInfo().Events, 2)
}
