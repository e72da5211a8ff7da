package storeparts

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// A background task has no caller to return its errors to. If a listener cannot log in, for example, consumers just
// become slower and nobody learns why. Such tasks therefore record every result in a FailureLog.

// FailureLog logs a warning when a task has failed five times in a row, and every ten minutes after that. It also logs
// when the task recovers. It is safe for concurrent use.
type FailureLog struct {
	Logger *slog.Logger // nil means slog.Default
	// Task is the subject of the message, such as "the listener". Effect describes what happens while the task is
	// failing.
	Task, Effect string

	mu       sync.Mutex
	failures int
	loggedAt time.Time // when the last warning was logged; zero if none has been since the last success
}

// Note records the result of one attempt and returns err. It ignores [rheo.ErrUnsupported], and any error after ctx
// is cancelled.
func (l *FailureLog) Note(ctx context.Context, err error) error {
	const (
		tolerated = 4
		interval  = 10 * time.Minute
	)
	if ctx.Err() != nil || errors.Is(err, rheo.ErrUnsupported) {
		return err
	}
	if err == nil {
		l.NoteSuccess(ctx)
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failures++
	if l.failures > tolerated && time.Since(l.loggedAt) >= interval {
		l.loggedAt = time.Now()
		cmp.Or(l.Logger, slog.Default()).WarnContext(ctx, l.Task+" keeps failing; "+l.Effect, "failures", l.failures, "error", err)
	}
	return err
}

// NoteSuccess records that the task is working.
func (l *FailureLog) NoteSuccess(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.loggedAt.IsZero() {
		cmp.Or(l.Logger, slog.Default()).InfoContext(ctx, l.Task+" works again")
	}
	l.failures = 0
	l.loggedAt = time.Time{}
}

// Reconnect is like the [Reconnect] function, but also records the errors from listen, which should call
// NoteSuccess once it is connected.
func (l *FailureLog) Reconnect(ctx context.Context, listen func(ctx context.Context) error) {
	Reconnect(ctx, func(ctx context.Context) error { return l.Note(ctx, listen(ctx)) })
}

// NewListenerLog returns a FailureLog for the task that listens for other processes' events.
func NewListenerLog(logger *slog.Logger) *FailureLog {
	return &FailureLog{Logger: logger, Task: "the listener", Effect: "consumers find the events of other processes only by polling"}
}
