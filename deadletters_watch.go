package rheo

import (
	"context"
	"log/slog"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Work can be cancelled between two steps, while it waits for a retry, or after its process was killed. No handler learns of that. But
// each of these ends in a dead letter, which is stored only when the handler has stopped. So the dead letters are the list of what to clean up.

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

// letterWatch is the state of one call of [Group.WatchDeadLetters].
type letterWatch struct {
	group     *Group
	handle    func(context.Context, DeadLetter) error
	handled   map[letterID]bool
	summary   letterSummary // at the last complete read
	nextRead  time.Time     // even if the summary stays the same
	failures  int           // reads in a row in which handle has failed
	isFailing bool          // the store has failed at the last poll
}

// letterID has the time, because an event can become a dead letter again after a redrive.
type letterID struct {
	place
	failedAt int64
}

// letterSummary nearly always changes if the dead letters do; see [GroupInfo].LastFailedAt.
type letterSummary struct {
	count, lastFailedAt int64
}

// poll reads the dead letters if they have changed, or if a read is due.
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

// handleNew passes on the dead letters that were not handled yet, and forgets the dead letters that are gone.
func (w *letterWatch) handleNew(ctx context.Context) (hasFailed bool, err error) {
	existing := make(map[letterID]bool)
	for letter, err := range w.group.deadLetters(ctx, Filter{}) {
		if err != nil || ctx.Err() != nil {
			return false, err
		}
		id := letterID{place{letter.Partition, letter.Sequence}, letter.FailedAt.UnixMicro()}
		if !w.handled[id] {
			err := w.handle(ctx, letter)
			if err != nil && !hasFailed && ctx.Err() == nil {
				hasFailed = true
				w.group.newLogger().LogAttrs(ctx, slog.LevelWarn, "cannot handle a dead letter; trying again later",
					slog.String("event", letter.ID), slog.Any("error", err))
			}
			w.handled[id] = err == nil
		}
		existing[id] = w.handled[id]
	}
	w.handled = existing
	return hasFailed, nil
}
