package rheocopy

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
)

// A copy has different sequence numbers, and possibly different partitions, so the two streams cannot be compared
// position by position. Instead, events are compared in the order in which they were copied. Unordered state, such as a
// group's dead letters, is compared by digest.

// Compare verifies a copy without changing either side. Call it after [Copy] and before you start your service. It
// compares the events and their order, the erased IDs, the scheduled events, and each group's configuration,
// unfinished events and dead letters. It expects the jobs that have ended in the source, such as cancelled ones, to
// be finished in the target. If anything differs, it returns [rheo.ErrConflict] describing the first difference.
func Compare(ctx context.Context, from, to rheo.Store, stream string, options *Options) (Result, error) {
	c := newCopier(from, to, stream, options)
	err := c.checkNoJobWaits(ctx)
	if err == nil {
		err = c.compareAll(ctx)
	}
	return c.result, c.wrapError("compare the copy of", err)
}

func differencef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", rheo.ErrConflict, fmt.Sprintf(format, args...))
}

func (c *copier) compareAll(ctx context.Context) error {
	source, err := c.from.readState(ctx)
	if err != nil {
		return err
	}
	c.source = source.stream
	if infos, err := c.to.store.Streams(ctx, c.to.name); err == nil && len(infos) == 0 {
		return differencef("the target has no stream %q", c.to.name)
	}
	if err := c.loadJournal(ctx); err != nil {
		return err
	}
	if last := &c.journal.last; last.Source != c.source.ID || last.Target != c.target.ID {
		return differencef("the target is not a copy of this stream, or the stream %s was deleted", c.journal.name)
	}
	if err := c.compareEvents(ctx); err != nil {
		return err
	}
	if c.journal.last.Erased != source.erased {
		return differencef("the target lacks IDs of erased events")
	}
	a := c.source.Config
	b := c.target.Config
	if a.MaxAge != b.MaxAge || a.MaxEvents != b.MaxEvents || a.AbandonedAfter != b.AbandonedAfter {
		return differencef("the limits of the streams differ")
	}
	if err := c.compareScheduled(ctx, &source); err != nil {
		return err
	}
	return c.compareGroups(ctx, &source)
}

// targetReader is the read position in one partition of the target.
type targetReader struct {
	page  []rheo.Event
	after int64
}

// compareEvents reads the source in the order in which it was copied, and checks that each event is the next one in its
// target partition.
func (c *copier) compareEvents(ctx context.Context) error {
	readers := make([]targetReader, len(c.target.Last))
	readNext := func(p int) (e *rheo.Event, err error) {
		r := &readers[p]
		if len(r.page) == 0 {
			// Keep pages small, because we hold a page in memory for every partition.
			c.to.pageSize = min(c.to.pageSize, max(16, 4*pageEvents/len(readers)))
			r.page, err = c.to.readPage(ctx, p, r.after, c.target.Last[p])
			if err != nil || len(r.page) == 0 {
				return nil, err
			}
		}
		e = &r.page[0]
		r.page = r.page[1:]
		r.after = e.Sequence
		return e, nil
	}
	done := make([]int64, len(c.source.Last))
	compareRound := func(s *step) (err error) {
		for p := 0; p < len(done) && err == nil; p++ {
			err = c.from.readPages(ctx, p, done[p], s.Through[p], func(page []rheo.Event) (err error) {
				for i := 0; i < len(page) && err == nil; i++ {
					var copied *rheo.Event
					copied, err = readNext(c.routeEvent(&page[i]))
					if err == nil {
						err = compareEvent(&page[i], copied)
					}
				}
				c.result.Events += int64(len(page))
				return err
			})
		}
		done = s.Through
		c.reportProgress(done)
		return err
	}
	if err := c.journal.readSteps(ctx, nil, compareRound); err != nil {
		return err
	}
	if err := compareRound(&step{Through: c.source.Last}); err != nil {
		return err
	}
	for p := range readers {
		if e, err := readNext(p); err != nil {
			return err
		} else if e != nil {
			return differencef("only the target has the event %q", e.ID)
		}
	}
	return nil
}

func compareEvent(original, copied *rheo.Event) error {
	switch {
	case copied == nil:
		return differencef("the target lacks the event %q", original.ID)
	case copied.ID != original.ID:
		return differencef("the target has the event %q where %q belongs", copied.ID, original.ID)
	case !copied.Timestamp.Equal(original.Timestamp) || !maps.Equal(copied.Metadata, original.Metadata):
		return differencef("the event %q has a different time or different metadata in the target", original.ID)
	}
	if part := match.Difference((*match.Event)(original), (*match.Event)(copied)); part != "" {
		return differencef("the event %q has a different %s in the target", original.ID, part)
	}
	return nil
}

// compareScheduled also checks that the same events have cancelled jobs on both sides.
func (c *copier) compareScheduled(ctx context.Context, source *state) error {
	inTarget, err := c.to.readEndedJobs(ctx, &c.target, nil)
	if err != nil {
		return err
	}
	var original, copied digest
	add := func(d *digest, e *rheo.ScheduledEvent, ended *endedJobs) {
		d.addScheduled(e)
		for _, group := range ended.scheduled[nameOf(e)] {
			d.add(e.Key, e.Name, group)
		}
	}
	err = c.from.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		for i := range page {
			if !c.isLeftOut(source, &page[i]) {
				add(&original, &page[i], source.jobs)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = c.to.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		for i := range page {
			add(&copied, &page[i], inTarget)
		}
		return nil
	})
	if err == nil && copied != original {
		return differencef("the scheduled events differ")
	}
	return err
}

func (c *copier) compareGroups(ctx context.Context, source *state) error {
	copies, err := c.to.readGroups(ctx)
	if err != nil {
		return err
	}
	for i := range source.groups {
		name := source.groups[i].Name
		at := slices.IndexFunc(copies, func(g rheo.GroupInfo) bool { return g.Name == name })
		if at < 0 {
			return differencef("the target has no group %q", name)
		}
		original, err := c.from.digestGroup(ctx, &source.groups[i], source.jobs)
		if err != nil {
			return err
		}
		copied, err := c.to.digestGroup(ctx, &copies[at], new(endedJobs))
		if err != nil {
			return err
		}
		if copied != original {
			return differencef("the settings, unfinished events or dead letters of group %q differ", name)
		}
		c.result.Groups++
		c.result.DeadLetters += copies[at].DeadLetters
	}
	return nil
}

// digestGroup hashes a group's settings, unfinished events and dead letters, independently of the events' positions. It
// leaves out the events of the ended jobs.
func (s *side) digestGroup(ctx context.Context, g *rheo.GroupInfo, ended *endedJobs) (d digest, err error) {
	config, _ := json.Marshal(g.Config) // can't fail, since it was decoded from JSON
	d.add(string(config), g.Paused)
	err = s.readUnfinished(ctx, g, func(page []rheo.Event) error {
		for _, e := range ended.dropEvents(g.Name, page) {
			d.add(e.ID, e.Key)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	err = s.readDeadLetters(ctx, g.Name, func(page []rheo.DeadLetter) error {
		for _, letter := range ended.dropLetters(g.Name, page) {
			d.add(letter.ID, letter.Key, "dead", letter.Reason)
		}
		return nil
	})
	return d, err
}
