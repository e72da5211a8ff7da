package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/storehook"
)

// Package jobs keeps a job's record around the handler. This file connects the two: it gives the delivery its run, through
// which a policy saves the last failure and InTx the success.

type (
	queueParts  = storehook.QueueParts[Delivery, DrainResult, Health]
	jobRecorder = storehook.Recorder[Delivery]
)

// asJobWork lets package jobs call a handler. An empty policy turns a job's panic into an error and finds its last failure,
// whether or not the handler has a policy of its own.
func asJobWork(handler Handler) storehook.Work[Delivery] {
	handleOrLeave := func(ctx context.Context, d *Delivery) error { return leaveToPeers(ctx, handler(ctx, d), d.held) }
	handleJob := new(Policy).wrap(handleOrLeave)
	return func(ctx context.Context, d *Delivery, run storehook.JobRun) error {
		if run == nil {
			return handleOrLeave(ctx, d)
		}
		withRun := *d
		withRun.job = run
		return handleJob(ctx, &withRun)
	}
}

// withRecorder implements jobs.Handle.
func (h TypeHandler) withRecorder(findRecorder func(*Delivery) jobRecorder) TypeHandler {
	recorded := TypeHandler{handlers: make(map[string]Handler), name: h.name, older: h.older}
	for name, handler := range h.handlers {
		recorded.handlers[name] = recordWith(findRecorder, h.policy.wrap(handler))
	}
	return recorded
}

func recordWith(findRecorder func(*Delivery) jobRecorder, handler Handler) Handler {
	work := asJobWork(handler)
	return func(ctx context.Context, d *Delivery) error {
		if d.job != nil || d.held == nil {
			return handler(ctx, d)
		}
		if companion := settingsOf(d).companion; companion != nil {
			return companion.Record(ctx, d, work)
		}
		if recorder := findRecorder(d); recorder != nil {
			return recorder.Record(ctx, d, work)
		}
		return handler(ctx, d)
	}
}

// completeJobAfter calls work, which is a handler's part of tx, and then marks the delivery's job as succeeded in tx.
func (d *Delivery) completeJobAfter(ctx context.Context, tx Tx, work func() error) error {
	jobTx, err := groupOf(consumer.RunOf(d.held)).stream.client.bindJobTx(ctx, tx)
	if err != nil {
		return err
	}
	return d.job.CompleteAfter(ctx, jobTx, work)
}

// finishCompanion gives package jobs a moment to catch up after a drain, within the caller's deadline.
func (c *Consumer) finishCompanion(ctx context.Context) {
	if c.jobs.Companion == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	c.jobs.Companion.AfterDrain(ctx)
}
