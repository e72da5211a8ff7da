package rheo

import (
	"context"
	"database/sql"
	"log/slog"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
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
		SimulateProcess:     func(c *Client) { c.consumers.SimulateProcess() },
	}
	storehook.RegisteredForJobs = storehook.JobFuncs[Client, Stream, Consumer, Event, Delivery, Filter, Tx, SQLExecutor]{
		Describe:     func(c *Client) (*slog.Logger, string) { return c.logger, c.process },
		OpenTx:       openSQLTx,
		PrepareEvent: func(s *Stream, e *Event) error { return s.prepareEvent(e, 0, 1, nil) },
		ParseErasure: parseErasure,
		IsStrict:     func(d *Delivery) bool { return settingsOf(d).isStrict.Load() },
		IsAckedTx:    func(d *Delivery) bool { return d.held != nil && d.held.IsAckedTx() },
		SetCompanion: (*Consumer).setCompanion,
	}
}

func openSQLTx(tx Tx) (SQLExecutor, *sql.DB) {
	own, _ := tx.(sqlTx)
	return own.executor, own.pool
}

func parseErasure(filter Filter) (matches func(*Event) bool, err error) {
	if err := filter.checkSelection("name the keys or conditions to erase"); err != nil {
		return nil, err
	}
	where, err := filter.parse()
	return func(e *Event) bool { return meetsAll(where, e) }, err
}

func (c *Consumer) setCompanion(task, afterDrain func(context.Context)) {
	c.companion = task
	c.afterDrain = afterDrain
}

// finishCompanion gives package jobs a moment to catch up after a drain, within the caller's deadline.
func (c *Consumer) finishCompanion(ctx context.Context) {
	if c.afterDrain == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c.afterDrain(ctx)
}

// startCompanion runs the task that package jobs has attached to the consumer, so that a job table's consumer is an
// ordinary one for RunAll, Drain and supervisors. The task has no influence on delivery.
func (c *Consumer) startCompanion(ctx context.Context) (stop func()) {
	if c.companion == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { c.companion(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
