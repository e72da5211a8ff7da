package maintenance

import (
	"context"
	"errors"
	"log/slog"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file decides which errors of the background tasks are logged. When the store is down, every task fails at once.
// The consumers already log such an outage, so the tasks must not each add a warning. However, a task that fails while
// the consumers are working must not go unnoticed.

// FailureLog logs only the first of several consecutive failures. Each task has its own FailureLog.
type FailureLog struct {
	Logger  *slog.Logger
	Message string

	isFailing        bool
	suspectedOutages int
}

// Note records the result of an attempt. Pass it successes too, so that it knows when a series of failures has ended.
func (l *FailureLog) Note(ctx context.Context, err error) {
	if err != nil && !l.isFailing && ctx.Err() == nil {
		l.Logger.LogAttrs(ctx, slog.LevelWarn, l.Message, slog.Any("error", err))
	}
	l.isFailing = err != nil
}

type resultKind int

const (
	noOutage        resultKind = iota // a success, or an error that affects only this task
	suspectedOutage                   // an error that looks like an outage, although no consumer has logged one
	loggedOutage                      // any error during an outage that a consumer has logged
)

// maxSuspectedOutages is how many consecutive errors a task keeps quiet about while it waits for a consumer to log the
// outage. After that, the problem is probably the task's own, such as a statement that always times out.
const maxSuspectedOutages = 4

// callStore runs call with a timeout, and passes the result to noteResult. It does not log ErrNotFound, because a
// stream or group may be deleted at any time.
func (c *Config) callStore(ctx context.Context, failures *FailureLog, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	defer cancel()
	err := call(limited)
	if !errors.Is(err, errkind.ErrNotFound) {
		c.noteResult(ctx, failures, err)
	}
	return err
}

func (c *Config) noteResult(ctx context.Context, failures *FailureLog, err error) {
	switch c.classifyResult(ctx, err) {
	case noOutage:
		failures.suspectedOutages = 0
		failures.Note(ctx, err)
	case suspectedOutage:
		failures.suspectedOutages++
		if failures.suspectedOutages > maxSuspectedOutages {
			failures.Note(ctx, err)
		}
	case loggedOutage:
		failures.suspectedOutages = 0
	}
}

func (c *Config) classifyResult(ctx context.Context, err error) resultKind {
	switch {
	case err == nil:
		return noOutage
	case c.Client.HasOutage():
		return loggedOutage
	case errkind.IsTemporary(err):
		return suspectedOutage
	case errors.Is(err, errkind.ErrRefused):
		return c.classifyRefusal(ctx)
	}
	return noOutage
}

// classifyRefusal lists the streams to find out whether the store is refusing only this task's call, or every call, as
// it does after a password change.
func (c *Config) classifyRefusal(ctx context.Context) resultKind {
	ctx, cancel := context.WithTimeout(ctx, timing.MinCallTime)
	defer cancel()
	_, err := c.Client.DescribeStreams(ctx)
	switch {
	case c.Client.HasOutage(): // a consumer logged the outage while we were listing the streams
		return loggedOutage
	case err != nil:
		return suspectedOutage
	}
	return noOutage
}
