package rheocopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/phash2"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// A stream remembers the ID of an erased event, so that a producer's retry cannot bring the content back. The copy has
// to remember these IDs too, but stores have no way to add just an ID. For each erased ID, the copy therefore appends
// an empty stand-in event and erases it immediately.

// standInName is the metadata entry that marks a stand-in.
const standInName = "rheo_erased"

// eraser adds the IDs of a source's erased events to a target stream.
type eraser struct {
	to *side
	// fromCount and toCount are the partition counts of the source and the target.
	fromCount, toCount int
	// from is the source, or nil during an import.
	from *side
	// mayHaveStandIns is true if a failure may have left stand-ins that were appended but not erased.
	mayHaveStandIns bool
}

func (c *copier) copyErased(ctx context.Context, erased digest) error {
	step := &c.journal.last
	if erased == step.Erased {
		return nil
	}
	step.IsErasing = true
	if err := c.journal.write(ctx); err != nil {
		return err
	}
	e := eraser{to: c.to, from: c.from, fromCount: c.source.Config.Partitions, toCount: c.target.Config.Partitions}
	err := c.from.readErased(ctx, listPartitions(&c.source), func(page []rheo.Event) error {
		c.result.Erased += int64(len(page))
		return e.addErased(ctx, page)
	})
	if err == nil {
		err = c.to.resumeLeftPaused(ctx)
	}
	if err != nil {
		return err
	}
	if c.target, err = c.to.readInfo(ctx); err != nil {
		return err
	}
	step.Ends = c.target.Last
	step.Erased = erased
	step.IsErasing = false
	return c.journal.write(ctx)
}

// addErased erases the target's copies of the erased events, using a stand-in for any ID that the target lacks. An
// erased event has lost its key, so if the partition counts differ, its ID is added to every partition.
func (r *eraser) addErased(ctx context.Context, erased []rheo.Event) error {
	known, err := r.to.findIDs(ctx, erased)
	if err != nil {
		return err
	}
	same, err := r.selectSame(ctx, erased, known)
	if err != nil {
		return err
	}
	paused, err := r.to.pauseGroups(ctx)
	for p := 0; p < r.toCount && err == nil; p++ {
		err = r.fillPartition(ctx, p, erased, known, same)
	}
	confirmer, ok := wrapped.As[store.Confirmer](r.to.store)
	// An interrupted run may have erased an event but not yet its error messages. Confirm finishes that erasure.
	if ok && err == nil {
		err = confirmer.Confirm(ctx, r.to.name)
	}
	if r.mayHaveStandIns && len(paused) > 0 {
		return fmt.Errorf("%w; repeat this within %v: the groups stay paused for that long, and then may get empty events", err, longestPause)
	}
	return errors.Join(err, r.to.resumeGroups(ctx, paused))
}

// selectSame returns the target events in known that are copies of the erased events. A matching ID is not enough,
// because an event with another key can have the same ID.
func (r *eraser) selectSame(ctx context.Context, erased, known []rheo.Event) (same []rheo.Event, err error) {
	byID := make(map[string][]*rheo.Event)
	for i := range erased {
		byID[erased[i].ID] = append(byID[erased[i].ID], &erased[i])
	}
	var unsure []rheo.Event
	for _, e := range known {
		partition := e.Partition
		if r.fromCount != r.toCount {
			partition = phash2.Partition(cmp.Or(e.Key, e.ID), r.fromCount)
		}
		isAlike := func(o *rheo.Event) bool { return o.Type == e.Type && o.Timestamp.Equal(e.Timestamp) }
		switch {
		case e.Metadata[standInName] != "" || slices.ContainsFunc(byID[e.ID], func(o *rheo.Event) bool { return isAlike(o) && o.Partition == partition }):
			same = append(same, e)
		case r.from != nil && slices.ContainsFunc(byID[e.ID], isAlike):
			unsure = append(unsure, e) // the producer may have chosen the partition, so ask the source
		}
	}
	if len(unsure) == 0 {
		return same, nil
	}
	alive, err := r.from.findIDs(ctx, unsure)
	return append(same, slices.DeleteFunc(unsure, func(e rheo.Event) bool {
		return slices.ContainsFunc(alive, func(o rheo.Event) bool { return o.ID == e.ID && o.Key == e.Key })
	})...), err
}

func (r *eraser) fillPartition(ctx context.Context, partition int, erased, known, same []rheo.Event) error {
	taken := make(map[string]bool)
	for i := range known {
		if known[i].Partition == partition {
			taken[known[i].ID] = true
		}
	}
	var standIns []rheo.Event
	metadata := map[string]string{standInName: "true"}
	for _, e := range erased {
		if !taken[e.ID] && (r.fromCount != r.toCount || e.Partition == partition) {
			taken[e.ID] = true
			standIns = append(standIns, rheo.Event{ID: e.ID, Type: e.Type, Timestamp: e.Timestamp, Metadata: metadata})
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// Ignore cancellation from here on, so that Ctrl-C cannot leave a stand-in unerased.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	stored, err := r.to.stream.AppendTo(ctx, partition, standIns...)
	if err != nil {
		r.mayHaveStandIns = errors.Is(err, rheo.ErrAmbiguous)
		return err
	}
	positions := make(positionSet)
	for _, e := range slices.Concat(stored, same) {
		if e.Partition == partition && e.Payload != nil {
			positions.add(position{partition, e.Sequence})
		}
	}
	if len(positions) == 0 {
		return nil
	}
	ranges := positions.sortRanges()
	err = r.to.noteErasure(ctx, ranges)
	if err == nil {
		_, err = r.to.store.Erase(ctx, store.EraseRequest{Stream: r.to.name, Ranges: ranges})
	}
	r.mayHaveStandIns = err != nil
	return err
}

// noteErasure tells the groups that have vouched for some of the log that events are about to be erased there, and not by
// their key; see [store.Erasures].
func (s *side) noteErasure(ctx context.Context, ranges map[int][]store.Range) error {
	keeper, ok := wrapped.As[store.HistoryKeeper](s.store)
	if !ok {
		return nil
	}
	change := store.HistoryChange{Erasures: make(map[int]store.Erasures)}
	for partition, list := range ranges {
		change.Erasures[partition] = store.Erasures{Reach: list[len(list)-1].To}
	}
	groups, err := s.store.Groups(ctx, s.name)
	for i := 0; i < len(groups) && err == nil; i++ {
		if len(groups[i].History.Erasures) > 0 {
			err = keeper.ChangeHistory(ctx, s.name, groups[i].Name, change)
		}
	}
	return err
}

const longestPause = 10 * time.Minute

// pauseGroups pauses the stream's groups so that no consumer receives a stand-in. The pause expires by itself if the
// process is killed. It returns the groups that the caller must resume, even with an error. Groups that an earlier run
// left paused are added to s.leftPaused instead.
func (s *side) pauseGroups(ctx context.Context) (paused []string, err error) {
	const reason = "the IDs of erased events are being added"
	groups, err := s.store.Groups(ctx, s.name)
	for i := 0; i < len(groups) && err == nil; i++ {
		name := groups[i].Name
		switch {
		case groups[i].Paused == "":
			paused = append(paused, name)
		case groups[i].Paused != reason:
			continue
		case !slices.Contains(s.leftPaused, name):
			s.leftPaused = append(s.leftPaused, name)
		}
		err = s.store.PauseGroup(ctx, s.name, name, reason, time.Now().Add(longestPause).Truncate(time.Second))
	}
	return paused, err
}

func (s *side) resumeGroups(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		err = errors.Join(err, s.store.PauseGroup(context.WithoutCancel(ctx), s.name, name, "", time.Time{}))
	}
	return err
}

// resumeLeftPaused resumes the groups that an interrupted run left paused. Call it only after all erased IDs have been
// added, because that run may have left a stand-in for any of them.
func (s *side) resumeLeftPaused(ctx context.Context) error {
	names := s.leftPaused
	s.leftPaused = nil
	return s.resumeGroups(ctx, names)
}
