// Package rheocopy copies a stream to another store, a new name or a different number of partitions. It also copies
// the stream's groups, so that each one continues where it left off. For example, to move the orders stream to a
// new store:
//
//	result, err := rheocopy.Copy(ctx, oldStore, newStore, "orders", nil)
//
// To keep downtime short, first run [Follow] while your service is still up. Then stop the service, call [Copy],
// and restart the service on the new stream. You can interrupt either call at any time, even by killing the
// process, and call it again to resume.
//
// A copy records its progress in the target store, in a small stream named rheo-copy-NAME, which you should delete
// after the move. If the source has MaxAge or MaxEvents, a paused group whose name starts with rheo-copy- protects
// its events from retention until Copy succeeds.
//
// A stream's jobs (package jobs) are copied as events, without their attempts and results. A cancelled job stays
// cancelled. A job that is waiting for a batch has no event yet, so Copy fails until the batches have finished. Each
// priority of a queue is a separate stream, such as "mail:high", which needs its own copy.
//
// [Export] and [Import] write and read a stream as JSON Lines. The rheo copy, rheo export and rheo import commands
// are built on this package.
package rheocopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/internal/phash2"
	"github.com/rheo-go/rheo/store"
)

// A copy works in rounds of about 10,000 events, and records where each round will end in its journal (journal.go)
// before starting it. If the process is killed, the next run repeats that round, and deduplication by event ID keeps
// any event from being stored twice. After the events come the erased IDs (erased.go), the cancelled jobs
// (jobs.go), the scheduled events and the groups (groups.go).

// Options configures a copy. Pass the same options to every call that belongs to the same copy.
type Options struct {
	// As is the name of the new stream. Default: the name of the source.
	As string
	// Partitions is the number of partitions in the new stream. If it differs from the source's, events are
	// repartitioned by key, or by ID if they have no key. Default: the target's number if the target exists, and
	// otherwise the source's.
	Partitions int
	// Progress is called periodically with the number of events processed so far and the total. Optional.
	Progress func(done, total int64)
	// Logger receives warnings. Default: [slog.Default].
	Logger *slog.Logger
}

// Result counts what one call has copied, compared, exported or imported.
type Result struct {
	Events int64 `json:"events"`
	// Duplicates is the number of events that were skipped because the target already had them.
	Duplicates int64 `json:"duplicates"`
	// Erased is the number of IDs of erased events.
	Erased      int64 `json:"erased"`
	Scheduled   int64 `json:"scheduled"`
	Groups      int64 `json:"groups"`
	DeadLetters int64 `json:"dead_letters"`
	// WaitingJobs is the number of jobs that are waiting for a batch, and so have no event. An export leaves them out,
	// whereas [Copy] and [Compare] fail.
	WaitingJobs int64 `json:"waiting_jobs,omitzero"`
}

// ErrSourceChanged means that the source was still in use during [Copy]. Stop your service, and call Copy again. It
// wraps [rheo.ErrConflict].
var ErrSourceChanged = fmt.Errorf("%w: the source has changed during the copy; stop everything that uses it, and copy again", rheo.ErrConflict)

// Copy brings the target up to date with the source. It copies the events, erased IDs, scheduled events and
// configuration, as well as the groups with their unfinished events and dead letters. It resumes where an earlier
// Copy or [Follow] stopped, and removes nothing from the source.
//
// Events get new sequence numbers, but each key's events stay in order. Dead letters keep their reason, and delayed
// events keep their due time. Attempt counts are not copied, so an event that failed five times in the source has
// at most one failure in the target. A target group with the same name as a source group is replaced.
//
// If the stream has jobs and the target store can keep them, Copy may create the job table there, under the name that it
// has in the source. To use another table, open the queue in the target first.
//
// After an error, the target keeps whatever was copied so far. In addition to the stores' errors, Copy can return:
//   - [rheo.ErrAmbiguous]: the copy was interrupted. Call Copy again.
//   - [ErrSourceChanged]: the source was still in use, so the copy is incomplete.
//   - [rheo.ErrConflict]: the target is in use or contains other events, or two events with the same ID would end
//     up in the same partition. If [Result].WaitingJobs is set, the queue has unfinished batches instead.
//   - [rheo.ErrUnsupported]: the source has scheduled events, but the target does not support them, or cannot keep
//     the cancelled job of such an event from running.
func Copy(ctx context.Context, from, to rheo.Store, stream string, options *Options) (Result, error) {
	c := newCopier(from, to, stream, options)
	err := c.checkNoJobWaits(ctx)
	if err == nil {
		err = c.open(ctx)
	}
	if err == nil {
		err = c.copyAll(ctx)
	}
	return c.result, c.wrapError("copy", markAmbiguous(err, c.mayHaveWritten))
}

// markAmbiguous wraps err in ErrAmbiguous if the call was interrupted after it started writing. Otherwise, an error
// such as ErrUnavailable would imply that nothing had changed.
func markAmbiguous(err error, mayHaveWritten bool) error {
	interruptions := []error{context.Canceled, context.DeadlineExceeded, rheo.ErrUnavailable, rheo.ErrClosed}
	isInterrupted := slices.ContainsFunc(interruptions, func(kind error) bool { return errors.Is(err, kind) })
	if !mayHaveWritten || !isInterrupted || errors.Is(err, rheo.ErrAmbiguous) {
		return err
	}
	return fmt.Errorf("%w: a part may have been stored: %w", rheo.ErrAmbiguous, err)
}

// Follow copies events as they are appended, and returns nil when ctx is cancelled. Once started, it waits out any
// outage of either store. Do not use the target until [Copy] has succeeded, because it is incomplete until then.
func Follow(ctx context.Context, from, to rheo.Store, stream string, options *Options) (Result, error) {
	const interval = 250 * time.Millisecond
	c := newCopier(from, to, stream, options)
	err := c.open(ctx)
	if err == nil { // warn while the service is still up and can finish the batches
		count, countErr := c.from.countWaitingInQueue(ctx)
		c.from.warnOfWaitingJobs(ctx, "copy", count, countErr)
	}
	for isUnavailable := false; err == nil; {
		err = c.catchUp(ctx, isUnavailable)
		if isTransient := errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous); isTransient && ctx.Err() == nil {
			if !isUnavailable {
				c.options.Logger.WarnContext(ctx, "the copy is waiting for a store", "stream", stream, "error", err)
			}
			isUnavailable = true
			err = nil
		} else {
			isUnavailable = false
		}
		if err == nil {
			select {
			case <-time.After(interval):
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
	}
	if ctx.Err() != nil {
		err = nil // cancellation is the normal way to stop
	}
	return c.result, c.wrapError("copy", err)
}

// copier is the state of one call to Copy, Follow or Compare.
type copier struct {
	from, to *side
	options  Options
	journal  *journal
	result   Result
	// source and target describe the two streams as of their last read.
	source, target rheo.StreamInfo
	isRepeated     bool // an earlier run may have copied part of the current round
	mayHaveWritten bool
	protectedAt    time.Time
	erasedAt       time.Time
}

func newCopier(from, to rheo.Store, stream string, options *Options) *copier {
	c := new(copier)
	if options != nil {
		c.options = *options
	}
	c.options.Logger = cmp.Or(c.options.Logger, slog.Default())
	c.from = newSide(from, stream, c.options.Logger)
	c.to = newSide(to, cmp.Or(c.options.As, stream), c.options.Logger)
	c.journal = newJournal(c.to)
	return c
}

func (c *copier) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rheo: %s stream %q: %w", operation, excerpt.Of(c.from.name), err)
}

// catchUp copies everything that the source currently has. After a failure, it first reloads the journal.
func (c *copier) catchUp(ctx context.Context, hasFailed bool) error {
	if hasFailed {
		if err := c.open(ctx); err != nil {
			return err
		}
	}
	if err := c.readSource(ctx); err != nil {
		return err
	}
	if err := c.copyEvents(ctx); err != nil {
		return err
	}
	// Copy the IDs of erased events at most once a minute. If a multi-partition stream is being repartitioned, leave
	// them to the final Copy, because an erased ID could make a later event with the same ID but another key look like
	// a duplicate.
	from := c.source.Config.Partitions
	to := c.target.Config.Partitions
	if from > 1 && from != to || time.Since(c.erasedAt) < time.Minute {
		return nil
	}
	digest, err := c.from.digestErased(ctx, &c.source)
	if err == nil {
		err = c.copyErased(ctx, digest)
	}
	c.erasedAt = time.Now()
	return err
}

func (c *copier) copyAll(ctx context.Context) error {
	before, err := c.from.readState(ctx)
	if err != nil {
		return err
	}
	c.source = before.stream
	err = c.copyState(ctx, &before)
	after, readErr := c.from.readState(ctx)
	if readErr == nil && after.digest != before.digest {
		return ErrSourceChanged // the change probably also caused err, if there is one
	}
	if err := cmp.Or(err, readErr); err != nil {
		return err
	}
	if err := c.checkNoJobWaits(ctx); err != nil { // a last job can start waiting without a change to this stream
		return err
	}
	return c.finish(ctx)
}

func (c *copier) copyState(ctx context.Context, s *state) error {
	if err := c.copyEvents(ctx); err != nil {
		return err
	}
	if now, err := c.from.readInfo(ctx); err != nil || !slices.Equal(now.Last, c.source.Last) {
		return cmp.Or(err, ErrSourceChanged)
	}
	// Clear the Finished digest in the stored journal before changing the groups, so that a resumed copy doesn't
	// mistake our changes for someone using the target.
	if err := c.journal.write(ctx); err != nil {
		return err
	}
	if err := c.copyErased(ctx, s.erased); err != nil {
		return err
	}
	marks, err := c.readMarks(ctx)
	if err != nil {
		return err
	}
	if err := c.copyJobs(ctx, s, marks); err != nil {
		return err
	}
	if err := c.copyScheduled(ctx, s); err != nil {
		return err
	}
	return c.copyGroups(ctx, s, marks)
}

// finish applies the source's retention limits to the target, records the target's final state in the journal, and lets
// retention resume in the source.
func (c *copier) finish(ctx context.Context) error {
	config := withRemovedLimits(&c.source)
	config.Partitions = c.target.Config.Partitions
	config.IndexKeys = c.target.Config.IndexKeys
	// Apply the limits with revision 0 first, to force the update. An operator may have changed them since the last run
	// without raising the revision.
	for _, revision := range []int{0, config.Revision} {
		config.Revision = revision
		if err := c.to.store.EnsureStream(changes.WithRole(c.withInheritance(ctx), changes.Operator), c.to.name, config); err != nil {
			return err
		}
	}
	var err error
	if c.journal.last.Finished, err = c.to.digestProgress(ctx); err != nil {
		return err
	}
	if err := c.journal.write(ctx); err != nil {
		return err
	}
	return c.releaseSource(ctx, c.target.ID)
}

// withRemovedLimits returns the stream's settings with its removals spelled out, so that a restart doesn't restore a
// removed limit in the target either.
func withRemovedLimits(stream *rheo.StreamInfo) rheo.StreamConfig {
	config := stream.Config
	for _, name := range stream.RemovedLimits {
		switch name {
		case "MaxAge":
			config.MaxAge = -1
		case "MaxEvents":
			config.MaxEvents = -1
		case "AbandonedAfter":
			config.AbandonedAfter = -1
		}
	}
	return config
}

// copyEvents copies events in rounds until it reaches c.source.Last in every partition.
func (c *copier) copyEvents(ctx context.Context) error {
	for step := &c.journal.last; ; c.isRepeated = false {
		c.reportProgress(step.After)
		if slices.Equal(step.After, step.Through) {
			step.Through = planRound(step.After, &c.source)
			if slices.Equal(step.After, step.Through) {
				return nil
			}
			if err := c.journal.write(ctx); err != nil {
				return err
			}
		}
		for p := range step.After {
			err := c.from.readPages(ctx, p, step.After[p], step.Through[p], func(page []rheo.Event) error { return c.appendPage(ctx, page) })
			if err != nil {
				return err
			}
		}
		if err := cmp.Or(c.readTarget(ctx), c.protectSource(ctx)); err != nil {
			return err
		}
		step.After = step.Through
		step.Ends = c.target.Last
	}
}

// planRound returns the source sequence numbers at which the next round ends. Each partition gets a share in proportion
// to its backlog, so that the target stays roughly in timestamp order.
func planRound(after []int64, source *rheo.StreamInfo) []int64 {
	size := roundEvents * max(1, int64(len(after))/20) // grow the round so that each partition gets hundreds of events
	through := make([]int64, len(after))
	for p := range after {
		through[p] = max(after[p], source.First[p]-1)
	}
	left := sum(source.Last) - sum(through)
	for p := range through {
		if share := source.Last[p] - through[p]; share > 0 {
			through[p] += min(share, share*size/max(left, 1)+1)
		}
	}
	return through
}

// roundEvents is the approximate size of a round, and therefore how many events are repeated after a crash.
var roundEvents int64 = 10_000

func (c *copier) reportProgress(after []int64) {
	if c.options.Progress == nil {
		return
	}
	done := int64(0)
	for p := range after {
		done += max(0, min(after[p], c.source.Last[p])-c.source.First[p]+1)
	}
	c.options.Progress(done, c.source.Events)
}

// routeEvent returns the target partition for a source event.
func (c *copier) routeEvent(e *rheo.Event) int {
	if n := c.target.Config.Partitions; n != c.source.Config.Partitions {
		return phash2.Partition(cmp.Or(e.Key, e.ID), n)
	}
	return e.Partition
}

func (c *copier) appendPage(ctx context.Context, page []rheo.Event) error {
	// An interrupted run may have copied some of these events. Search for them ourselves, because a Redis store with an
	// idempotency window may have forgotten their IDs.
	if c.isRepeated {
		found, err := c.findInTarget(ctx, page, c.journal.last.Ends, nil)
		if err != nil {
			return err
		}
		c.result.Duplicates += int64(len(found))
		page = slices.DeleteFunc(page, func(e rheo.Event) bool { return found[e.Sequence] != position{} })
	}
	if len(page) == 0 {
		return nil
	}
	seen := make(map[string]bool, len(page))
	for i := range page {
		// Split the page at a repeated ID, because stores don't check the events of one call against each other.
		if seen[page[i].ID] {
			if err := c.appendPage(ctx, page[:i]); err != nil {
				return err
			}
			return c.appendPage(ctx, page[i:])
		}
		seen[page[i].ID] = true
	}
	for i := range page {
		page[i].Stream = c.to.name
		page[i].Partition = c.routeEvent(&page[i])
		page[i].Sequence = 0
	}
	stored, duplicates, err := c.to.store.Append(ctx, store.AppendRequest{Stream: c.to.name}, page)
	if errors.Is(err, rheo.ErrConflict) {
		return fmt.Errorf("%w; %s", err, sameIDAdvice)
	}
	if err != nil {
		return err
	}
	c.result.Events += int64(len(page) - duplicates)
	c.result.Duplicates += int64(duplicates)
	if i := slices.IndexFunc(stored, func(e rheo.Event) bool { return e.Payload == nil }); i >= 0 {
		return fmt.Errorf("%w: the ID %q is erased in the target, and the source has an event with it; %s", rheo.ErrConflict, stored[i].ID, startOver)
	}
	return nil
}

const sameIDAdvice = "if the source has this ID in several partitions, keep the number of partitions, or use a multiple of it"

// copyScheduled replaces the target's scheduled events with the source's.
func (c *copier) copyScheduled(ctx context.Context, s *state) error {
	err := c.to.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		_, err := c.to.scheduler.Unschedule(ctx, store.ScheduleRequest{Stream: c.to.name}, page)
		return err
	})
	if err != nil {
		return err
	}
	return c.from.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		page = slices.DeleteFunc(page, func(e rheo.ScheduledEvent) bool { return c.isLeftOut(s, &e) })
		if len(page) == 0 {
			return nil
		}
		return c.to.scheduleEvents(ctx, page, &c.result)
	})
}

func sum(numbers []int64) (total int64) {
	for _, n := range numbers {
		total += n
	}
	return total
}
