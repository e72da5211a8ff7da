package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// RemoveOld deletes the queue's jobs that finished at least age ago, and returns the number deleted. Call it regularly on each
// table from [New], because the stream's retention doesn't touch the rows. It works in small steps, so running jobs don't
// have to wait.
//
// A cancelled or erased job stays until the table's consumer has skipped its event or noticed that it is gone, which
// can take many short drains, and a member stays while its batch's last job is unfinished or has failed. A job from
// [UniquePer] that has succeeded stays until its period ends. Once a job's row is gone, nothing says that it has finished, so
// a replay or redrive of its event runs it again. Choose an age above the stream's MaxAge to rule out a replay.
func (t *Table[X]) RemoveOld(ctx context.Context, age time.Duration) (int64, error) {
	removed, err := t.queue.removeOld(ctx, age)
	return removed, wrapError("remove old jobs", err)
}

func (q *queue) removeOld(ctx context.Context, age time.Duration) (removed int64, err error) {
	if age < 0 {
		return 0, errkind.Invalidf("age", "is %v, must not be negative", age)
	}
	before := time.Now().Add(-age)
	c := q.byPriority[Normal]
	sources, err := q.listSources(ctx)
	if err != nil || len(sources) == 0 {
		return 0, err
	}
	groups, err := c.stream.Groups(ctx)
	if err != nil {
		return 0, err
	}
	isOfOtherQueue := func(r *jobtable.Row) bool { // nobody else could remove the jobs of a deleted group
		return r.Group != c.group.Name() && slices.ContainsFunc(groups, func(g rheo.GroupInfo) bool { return g.Name == r.Group })
	}
	choose := func(ctx context.Context, rows []*jobtable.Row) ([]*jobtable.Row, error) {
		return c.table.DropAwaited(ctx, slices.DeleteFunc(rows, isOfOtherQueue))
	}
	for _, source := range sources {
		n, err := c.table.RemoveOld(ctx, source.Stream.ID, before, choose)
		removed += n
		if err != nil {
			return removed, err
		}
	}
	return removed, c.table.RemoveSomeFreeKeys(ctx)
}

// Some expired jobs have to stay, such as failed ones with dead letters. To keep them from costing anything much, a class
// stops at the first page of which nothing may go, and continues in the next round. After the last page, it takes turns with
// all such classes until its log is trimmed, or until the latest job that it has finished expires.

const (
	roundsPerTurn = 2
	cannotRemove  = "cannot remove old jobs; trying again"
)

type removalRounds struct{ count int }

func (r *removalRounds) findExpired(ctx context.Context, members []*companion) error {
	members = filter(members, (*companion).isCleanedUp)
	earliest, err := survey(ctx, members, jobtable.SurveyFinished)
	if err != nil || len(members) == 0 {
		return err
	}
	var stuck []*companion
	for _, c := range members {
		finishedAt, hasFinished := earliest[c.findStreamID()]
		settings := c.settings.Load()
		if !hasFinished || settings == nil || settings.MaxAge <= 0 || time.Since(finishedAt) < settings.MaxAge {
			continue
		}
		if latest := c.finishedAt.Load(); latest != 0 && time.Since(time.UnixMicro(latest)) >= settings.MaxAge {
			c.finishedAt.CompareAndSwap(latest, 0)
			c.keptAllAt.Store(nil)
		}
		if before := c.keptAllAt.Load(); before != nil && slices.Equal(before.First, settings.First) {
			stuck = append(stuck, c)
		} else {
			c.dispatch(cannotRemove, c.removeSome)
		}
	}
	r.count++
	if len(stuck) > 0 && r.count%roundsPerTurn == 0 {
		c := stuck[r.count/roundsPerTurn%len(stuck)]
		c.dispatch(cannotRemove, c.removeSome)
	}
	return members[0].table.RemoveLeftoverKeys(ctx)
}

func (c *companion) removeSome(ctx context.Context) error {
	settings := c.settings.Load()
	removed, err := c.removeExpired(ctx, settings, c.removals, false)
	if removed > 0 || slices.ContainsFunc(c.removals, (*jobtable.Removal).IsUnderWay) {
		c.keptAllAt.Store(nil)
	} else if err == nil {
		c.keptAllAt.Store(settings)
	}
	return err
}

// removeExpired stops at the first page of which nothing may go, unless isThorough is true.
func (c *companion) removeExpired(ctx context.Context, settings *jobtable.Stream, removals []*jobtable.Removal, isThorough bool) (total int64, err error) {
	if settings == nil || settings.MaxAge <= 0 {
		return 0, nil
	}
	choose := func(ctx context.Context, rows []*jobtable.Row) ([]*jobtable.Row, error) {
		return c.chooseSpent(ctx, settings, rows)
	}
	for removed := int64(1); (removed > 0 || isThorough) && len(removals) > 0 && err == nil; total += removed {
		limited, cancel := context.WithTimeout(ctx, maxCallTime)
		removed, removals, err = c.table.RemovePage(limited, settings.ID, time.Now().Add(-settings.MaxAge), removals, choose)
		cancel()
	}
	return total, err
}

// chooseSpent leaves out the jobs that a batch still needs, and those that a replay, a redrive or a late delivery could run
// again if they had no rows.
func (c *companion) chooseSpent(ctx context.Context, settings *jobtable.Stream, rows []*jobtable.Row) (spent []*jobtable.Row, err error) {
	isInLog := func(partition int, sequence int64) bool { return sequence > 0 && sequence >= settings.First[partition] }
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool {
		return r.Group != c.group.Name() || r.HasFailedWithoutLetter() || isInLog(r.Partition, r.Sequence)
	})
	rows, err = c.table.DropAwaited(ctx, rows)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	fates, err := rheohook.Jobs.FindFates(c.group, ctx, rows)
	for i, f := range fates {
		if f.Kind > jobtable.Dead && !isInLog(f.Partition, f.Sequence) {
			spent = append(spent, rows[i])
		}
	}
	return spent, err
}

// thoroughInterval is how often drains look past what has to stay. They can't remember what that was, so the first drain of
// each hour does it, and the first after a discard.
const thoroughInterval = time.Hour

// planCleanUp must be called before the drain, which resets the groups' Idle.
func (w *workers) planCleanUp(ctx context.Context) error {
	now := time.Now()
	groups, err := readGroups(ctx, w.listExisting())
	for c, info := range groups {
		lastRun := now.Add(-info.Idle)
		c.isThorough.Store(lastRun.Before(now.Truncate(thoroughInterval)) || lastRun.Before(info.History.DiscardedAt))
		c.discardedAt.Store(info.History.DiscardedAt.Unix())
	}
	return err
}

// IsThorough implements [storehook.Companion].
func (c *companion) IsThorough() bool { return c.isThorough.Load() }

func (w *workers) removeAfterDrain(ctx context.Context) error {
	err := w.prepare(ctx) // the drain has trimmed the logs
	for _, c := range w.companions {
		settings := c.settings.Load()
		if err != nil || settings == nil {
			continue
		}
		statuses := []string{jobtable.Succeeded, jobtable.Cancelled}
		sinceDiscard := time.Since(time.Unix(c.discardedAt.Load(), 0))
		if c.IsThorough() || sinceDiscard-thoroughInterval < settings.MaxAge { // a discarded job may have just expired
			statuses = jobtable.FinishedStatuses
		}
		_, err = c.removeExpired(ctx, settings, jobtable.NewRemovals(statuses...), c.IsThorough())
	}
	if err == nil {
		err = w.own.table.RemoveLeftoverKeys(ctx)
	}
	if jobtable.IsRefusal(err) { // the jobs have run nevertheless
		w.own.warn(ctx, "cannot remove old jobs", err)
		return nil
	}
	return err
}
