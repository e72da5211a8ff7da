package maintenance

import (
	"context"
	"errors"
	"log/slog"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file decides which errors of a task are logged. An outage of the store must not add a line for each task.

// FailureLog logs the first of several failures in a row.
type FailureLog struct {
	Logger    *slog.Logger
	Message   string
	isFailing bool
	// unreported is the number of failures in a row that looked like an outage, but that no consumer had.
	unreported int
}

// Note takes the result of each try, also nil.
func (l *FailureLog) Note(ctx context.Context, err error) {
	if err != nil && !l.isFailing && ctx.Err() == nil {
		l.Logger.LogAttrs(ctx, slog.LevelWarn, l.Message, slog.Any("error", err))
	}
	l.isFailing = err != nil
}

// callStore makes a call to the store, and logs its error. If the store cannot be reached, the consumers report it.
func (c *Config) callStore(ctx context.Context, failures *FailureLog, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, timing.MaxCallTime)
	defer cancel()
	err := call(limited)
	if !errors.Is(err, errkind.ErrNotFound) {
		c.noteResult(ctx, failures, err)
	}
	return err
}

// noteResult logs the error of a task, unless it looks like an outage. If the task keeps failing while the consumers
// work, it is none: for example, one statement always runs into a timeout.
func (c *Config) noteResult(ctx context.Context, failures *FailureLog, err error) {
	const tolerated = 4
	if !c.isOutage(ctx, err) {
		failures.unreported = 0
		failures.Note(ctx, err)
		return
	}
	failures.unreported++
	if c.Client.HasOutage() {
		failures.unreported = 0
	}
	if failures.unreported > tolerated {
		failures.Note(ctx, err)
	}
}

// isOutage reports whether an error of the maintenance means trouble of the whole store, which the consumers report. A
// refusal does if the store also refuses to list its streams, as after a change of passwords.
func (c *Config) isOutage(ctx context.Context, err error) bool {
	if err == nil || errkind.IsTemporary(err) {
		return err != nil
	}
	isLogged := c.Client.HasOutage()
	if isLogged || !errors.Is(err, errkind.ErrRefused) {
		return isLogged
	}
	ctx, cancel := context.WithTimeout(ctx, timing.MinCallTime)
	defer cancel()
	_, err = c.Client.DescribeStreams(ctx)
	return err != nil || c.Client.HasOutage() // a consumer may have logged it during that call
}
