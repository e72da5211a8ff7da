package rheo

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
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
		RetryNow:            (*Group).retryEventsNow,
		EndKeyThrottle:      (*Group).endKeyThrottle,
		CountStranded:       (*Group).countStranded,
		FindTrial:           (*Group).findTrial,
		SimulateProcess:     func(c *Client) { c.consumers.SimulateProcess() },
	}
	storehook.RegisteredForJobs = storehook.JobFuncs[Client, Stream, Group, Consumer, Event, Delivery, Filter, Tx, DrainResult, Health, TypeHandler]{
		DescribeClient: (*Client).describeForJobs,
		ReadStreams:    (*Client).readJobStreams,
		BindTx:         (*Client).bindJobTx,
		PrepareEvent:   (*Stream).prepareJobEvent,
		ParseFilter:    parseJobFilter,
		Erase:          (*Stream).eraseCountingJobs,
		RepeatUntil:    (*Stream).repeatUntil,
		FindEvents:     (*Stream).findJobEvents,
		FindFates:      (*Group).findFates,
		FindObstacle:   (*Group).findJobObstacle,
		RunNow:         (*Group).runJobNow,
		ListUnfinished: (*Group).listUnfinished,
		PassOnLimits:   (*Stream).passOnLimits,
		Reopen:         (*Group).reopenJobEvents,
		WantAll:        func(g *Group) { g.rememberFilter(&Filter{}) },
		LeaseOf:        func(d *Delivery) *lease.Lease { return d.held },
		WithRecorder:   TypeHandler.withRecorder,
		Attach:         func(c *Consumer, parts queueParts) { c.jobs = parts },
	}
}

func (c *Client) readStreams(ctx context.Context, names ...string) ([]StreamInfo, error) {
	if err := c.checkCall(ctx); err != nil {
		return nil, err
	}
	return c.store.Streams(store.AllowPending(ctx), names...)
}

func (c *Client) readJobStreams(ctx context.Context, names ...string) ([]*jobtable.Stream, error) {
	infos, err := c.readStreams(ctx, names...)
	streams := make([]*jobtable.Stream, len(infos))
	for i := range infos {
		streams[i] = describeForJobs(&infos[i])
	}
	return streams, err
}

func (s *Stream) prepareJobEvent(e *Event, dueAt time.Time) error {
	if err := checkDueTime(dueAt, time.Now()); err != nil {
		return err
	}
	return s.prepareEvent(e, 0, 1, s.client.maxPayload, nil)
}

var errNoJobs = fmt.Errorf("%w: jobs need the store pgstore, mysqlstore or sqlitestore, and a transactor on its database "+
	"from rheo.NewTransactor or the store's NewTransactor", ErrUnsupported)

func (c *Client) describeForJobs(ctx context.Context) (storehook.JobClient, error) {
	if err := c.checkCall(ctx); err != nil {
		return storehook.JobClient{}, err
	}
	pool := c.store.findJobPool()
	if pool == nil {
		return storehook.JobClient{}, errNoJobs
	}
	return storehook.JobClient{Pool: pool, Logger: c.logger, Process: c.process, Injector: c.injector, Backgrounds: &c.jobBackgrounds}, nil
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
