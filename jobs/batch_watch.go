package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/timing"
)

// The workers publish the last job of a batch once its members have finished. Each checks a batch shortly after it has
// handled one of the members. That misses a batch whose worker crashed just then, or whose last member was cancelled
// elsewhere, so each client also goes round the waiting jobs, a page per class and second. A queue that has none is
// surveyed only once per sweepInterval.

const (
	batchPause    = 100 * time.Millisecond // lets one check serve many members
	batchInterval = time.Second
	cannotPublish = "cannot start the last job of a batch; trying again"
)

// noteBatch asks for a check of the batch with the given last job. The rounds follow up, in case it comes too early.
func (c *companion) noteBatch(id string) {
	c.workers.batchlessIn.Store(0)
	c.mu.Lock()
	c.noted[id] = true
	c.mu.Unlock()
	c.dispatch(cannotPublish, c.publishNoted)
}

func (c *companion) publishNoted(ctx context.Context) (err error) {
	for ids := c.takeNoted(); len(ids) > 0 && err == nil; ids = c.takeNoted() {
		err = c.workers.publish(ctx, ids)
		timing.WaitUnlessEnded(batchPause, ctx.Done())
	}
	return err
}

func (c *companion) takeNoted() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids := slices.Collect(maps.Keys(c.noted))
	clear(c.noted)
	return ids
}

func (w *workers) publish(ctx context.Context, ids []string) error {
	hasPublished, err := w.queue.publishReady(ctx, ids)
	if hasPublished {
		w.hasPublished.Store(true)
	}
	return err
}

// batchRounds has the unfinished rounds, by the ID of their stream.
type batchRounds map[string]*jobtable.Sweep

// findReady covers all classes of each member's queue, because a drain's classes end at different times.
func (b batchRounds) findReady(ctx context.Context, members []*companion) error {
	period := time.Now().Truncate(sweepInterval).Unix() // the same for all queues, so that they share a survey
	members = filter(members, func(c *companion) bool { return c.workers.batchlessIn.Swap(period) != period })
	classes := listSiblings(members)
	waiting, err := survey(ctx, classes, jobtable.SurveyWaiting)
	sweeps := make(map[string]*jobtable.Sweep)
	for _, c := range classes {
		id := c.findStreamID()
		if _, hasWaiting := waiting[id]; hasWaiting || err != nil {
			c.workers.batchlessIn.Store(0)
			sweeps[id] = cmp.Or(b[id], &jobtable.Sweep{StreamID: id, Status: jobtable.Waiting})
		}
	}
	if err != nil || len(sweeps) == 0 {
		return err
	}
	ids, err := listWaiting(ctx, members[0].table, slices.Collect(maps.Values(sweeps)))
	maps.Copy(b, sweeps)
	maps.DeleteFunc(b, func(_ string, s *jobtable.Sweep) bool { return s.IsAtStart() })
	if err != nil {
		return err
	}
	ready, err := members[0].table.ListReady(ctx, ids)
	for _, r := range ready {
		isOfQueue := func(c *companion) bool { return c.group.Name() == r.Group && c.workers.queue.find(r.Stream) != nil }
		if i := slices.IndexFunc(members, isOfQueue); i >= 0 {
			members[i].noteBatch(r.ID)
		}
	}
	return err
}

// listWaiting returns the IDs on the next page of each sweep.
func listWaiting(ctx context.Context, table *jobtable.Table, sweeps []*jobtable.Sweep) (ids []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	pages, err := table.AdvanceSweeps(ctx, jobtable.ListSize, sweeps)
	for _, r := range slices.Concat(pages...) {
		ids = append(ids, r.ID)
	}
	return ids, err
}

// publishAll makes one whole round of the queue's waiting jobs.
func (w *workers) publishAll(ctx context.Context) error {
	var sweeps []*jobtable.Sweep
	for _, c := range w.companions {
		if id := c.findStreamID(); id != "" {
			sweeps = append(sweeps, &jobtable.Sweep{StreamID: id, Status: jobtable.Waiting})
		}
	}
	for ; len(sweeps) > 0; sweeps = slices.DeleteFunc(sweeps, (*jobtable.Sweep).IsAtStart) {
		ids, err := listWaiting(ctx, w.own.table, sweeps)
		if err == nil {
			err = w.publish(ctx, ids)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
