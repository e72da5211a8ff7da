package rheo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// This file exposes unexported functions to Rheo's other packages, which call them through package rheohook.

func init() {
	storehook.Registered = storehook.Funcs[Client, Store, Group, GroupInfo, Delivery, PendingEvent, DeadLetter, ScheduleInfo]{
		StoreOf:             (*Delivery).findStore,
		CommitsAfter:        func(d *Delivery) int64 { return d.held.CommitsAfter() },
		HandlerOf:           func(deliveries ...*Delivery) dbpool.Handler { return describeHandler(deliveries, nil) },
		ResultAfterRollback: resultAfterRollback,
		SamplePending:       (*Group).samplePending,
		SampleDeadLetters:   (*Group).sampleDeadLetters,
		NextScheduled:       (*Client).findNextScheduled,
		LimitKeeperOf:       func(c *Client) store.LimitKeeper { return c.store },
		WithReplayEnd:       withReplayEnd,
		RetryNow:            (*Group).retryEventsNow,
		EndKeyThrottle:      (*Group).endKeyThrottle,
		CountStranded:       (*Group).countStranded,
		FindTrial:           (*Group).findTrial,
		RaiseAttempts:       (*Group).setRaisedAttempts,
		SimulateProcess:     func(c *Client) { c.consumers.SimulateProcess() },
	}
	storehook.RegisteredForJobs = storehook.JobFuncs[Client, Stream, Group, Consumer, Event, Delivery, Filter, Tx, StreamInfo, DrainResult, Health, Policy, Handler]{
		Describe:         func(c *Client) (*slog.Logger, string) { return c.logger, c.process },
		DescribeStream:   describeForJobs,
		ReadStreams:      (*Client).readStreams,
		FindPool:         (*Client).findJobPool,
		BindTx:           (*Client).bindJobTx,
		PrepareEvent:     func(s *Stream, e *Event) error { return s.prepareEvent(e, 0, 1, s.client.maxPayload, nil) },
		CheckDueTime:     checkDueTime,
		ParseFilter:      parseJobFilter,
		Erase:            (*Stream).eraseCountingJobs,
		FindEvents:       (*Stream).findJobEvents,
		FindFates:        (*Group).findFates,
		DropDeliverable:  (*Group).dropDeliverable,
		FailDead:         (*Group).failDeadJobs,
		SummarizeLetters: (*Group).summarizeLetters,
		ListUnfinished:   (*Group).listUnfinished,
		Reopen:           (*Group).reopenJobEvents,
		HoldsLease:       (*Group).holdsLease,
		WantAll:          func(g *Group) { g.rememberFilter(&Filter{}) },
		ApplyPolicy:      (*Policy).wrap,
		IsStrict:         func(d *Delivery) bool { return settingsOf(d).isStrict.Load() },
		IsAckedTx:        func(d *Delivery) bool { return d.held != nil && d.held.IsAckedTx() },
		IsRefusal:        func(err error) bool { return errors.As(err, new(*refusalError)) },
		FreeWorker:       func(d *Delivery) { d.held.Worker.ReleasePermit() },
		SetTimeout:       func(d *Delivery, timeout time.Duration) { d.held.Worker.SetTimeout(d.held, timeout) },
		SetCompanion:     (*Consumer).setCompanion,
		NewQueueConsumer: func(queue storehook.Queue[DrainResult, Health]) *Consumer { return &Consumer{queue: queue} },
	}
}

func (c *Consumer) setCompanion(companion storehook.Companion[Delivery], class *consumer.Class) {
	c.companion = companion
	c.class = class
}

func (c *Client) readStreams(ctx context.Context, names ...string) ([]StreamInfo, error) {
	if err := c.checkCall(ctx); err != nil {
		return nil, err
	}
	return c.store.Streams(store.AllowPending(ctx), names...)
}

var errNoJobs = fmt.Errorf("%w: jobs need the store pgstore, mysqlstore or sqlitestore, and a transactor on its database "+
	"from rheo.NewTransactor or the store's NewTransactor", ErrUnsupported)

func (c *Client) findJobPool(ctx context.Context) (jobtable.Pool, error) {
	if err := c.checkCall(ctx); err != nil {
		return nil, err
	}
	pool := c.store.findJobPool()
	if pool == nil {
		return nil, errNoJobs
	}
	return pool, nil
}

func (c *Client) bindJobTx(ctx context.Context, tx Tx) (jobtable.Tx, error) {
	bound, err := c.bindTx(ctx, tx)
	if err != nil {
		return nil, err
	}
	jobTx := bound.findJobTx()
	if jobTx == nil {
		return nil, errNoJobs
	}
	return jobTx, nil
}

func parseJobFilter(filter Filter, isForChange bool) ([]store.Predicate, error) {
	if isForChange {
		err := filter.checkLists()
		if err == nil && !filter.isEmpty() {
			err = filter.checkSelection("")
		}
		if err != nil {
			return nil, err
		}
	}
	return filter.parse()
}

func (s *Stream) eraseCountingJobs(ctx context.Context, filter Filter) (int64, error) {
	e := &erasure{stream: s}
	_, err := e.result(e.eraseEvents(ctx, filter))
	return e.countJobs(), err
}

// finishCompanion gives package jobs a moment to catch up after a drain, within the caller's deadline.
func (c *Consumer) finishCompanion(ctx context.Context) {
	if c.companion == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c.companion.AfterDrain(ctx)
}
