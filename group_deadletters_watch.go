package rheo

import (
	"context"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// No handler finds out when an event is given up between two steps, while it waits for a retry, or after its process
// was killed. All of these cases end in a dead letter, though, which is stored only once the handler has stopped. That
// makes the dead-letter queue a reliable list of what needs cleaning up.

// WatchDeadLetters calls handle for each of the group's existing dead letters, and then for each new one within
// about five seconds. Use it to clean up after work that was cancelled or failed permanently. Run it alongside the
// consumer:
//
//	err := worker.WatchDeadLetters(ctx, func(ctx context.Context, letter rheo.DeadLetter) error {
//		return os.RemoveAll(partialFile(letter.ID))
//	})
//
// WatchDeadLetters stores no progress, so handle must be idempotent. Until you discard or redrive a dead letter, every
// watching process sees it, and sees it again after a restart. If handle returns an error, WatchDeadLetters logs it,
// continues with the other dead letters and retries later.
//
// WatchDeadLetters rereads the whole dead-letter queue after each change, so it suits groups with up to a few thousand
// dead letters.
//
// WatchDeadLetters returns nil when ctx is cancelled. It keeps retrying while the store is unreachable, and returns
// only errors that retrying cannot fix, such as [ErrNotFound].
func (g *Group) WatchDeadLetters(ctx context.Context, handle func(ctx context.Context, letter DeadLetter) error) error {
	const (
		action       = "watch the dead letters of"
		pollInterval = 5 * time.Second
	)
	if handle == nil {
		return g.wrapError(action, invalidf("handle", "must not be nil"))
	}
	w := letterWatch{group: g, handle: handle, handled: make(map[letterID]bool)}
	for {
		err := w.poll(ctx)
		switch {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // the end of ctx is the regular way to stop
		case errkind.IsPermanent(err):
			return g.wrapError(action, err)
		case err != nil && !w.isFailing:
			g.newLogger().LogAttrs(ctx, slog.LevelWarn, "cannot read the dead letters; trying again", slog.Any("error", err))
		}
		w.isFailing = err != nil
		timing.WaitUnlessEnded(pollInterval, ctx.Done())
	}
}

type letterWatch struct {
	group     *Group
	handle    func(context.Context, DeadLetter) error
	handled   map[letterID]bool
	summary   letterSummary // as of the last complete read
	nextRead  time.Time     // when to reread even if the summary is unchanged
	failures  int           // consecutive reads in which handle failed
	isFailing bool          // the last poll could not read the store
}

// letterID includes the failure time, because a redriven event can become a dead letter again.
type letterID struct {
	offset
	failedAt int64
}

// letterSummary is a cheap way to detect changes to the dead letters. It can miss some; see [GroupInfo].LastFailedAt.
type letterSummary struct {
	count, lastFailedAt int64
}

// poll rereads the dead letters if the summary has changed or nextRead has been reached.
func (w *letterWatch) poll(ctx context.Context) error {
	const longestWait = 10 * time.Minute
	limited, end := context.WithTimeout(store.AllowPending(ctx), timing.MaxCallTime)
	info, err := w.group.readInfo(limited)
	end()
	summary := letterSummary{info.DeadLetters, info.LastFailedAt.UnixMicro()}
	if err != nil || summary == w.summary && time.Now().Before(w.nextRead) {
		return err
	}
	hasFailed, err := w.handleNew(ctx)
	if err != nil {
		return err
	}
	w.summary = summary
	wait := longestWait
	if hasFailed {
		w.failures++
		wait = timing.Backoff{Min: time.Second, Max: longestWait}.Delay(w.failures)
	} else {
		w.failures = 0
	}
	w.nextRead = time.Now().Add(wait)
	return nil
}

// handleNew calls handle for each dead letter not yet handled, and forgets dead letters that no longer exist.
func (w *letterWatch) handleNew(ctx context.Context) (hasFailed bool, err error) {
	existing := make(map[letterID]bool)
	for letter, err := range w.group.deadLetters(ctx, Filter{}) {
		if err != nil || ctx.Err() != nil {
			return false, err
		}
		id := letterID{offset{letter.Partition, letter.Sequence}, letter.FailedAt.UnixMicro()}
		if !w.handled[id] {
			err := w.handle(ctx, letter)
			if err != nil && !hasFailed && ctx.Err() == nil {
				hasFailed = true
				w.group.newLogger().LogAttrs(ctx, slog.LevelWarn, "cannot handle a dead letter; trying again later",
					slog.String("event", letter.ID), slog.String("error", consumer.StoredReason(err.Error())))
			}
			w.handled[id] = err == nil
		}
		existing[id] = w.handled[id]
	}
	w.handled = existing
	return hasFailed, nil
}
