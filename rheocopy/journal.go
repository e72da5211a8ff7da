package rheocopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A copy can take hours and be killed at any moment. So it notes its progress as events of a small stream, the journal.
// A step says, for example: "the target has the source's events up to 20,000, and the next round ends at 30,000". With
// the last step, the next run also finds out whether somebody has used the target, or retention has removed events that
// were not copied.

// step is an entry of the journal. A copy writes it before it appends anything, and the next run repeats the whole round of the last step.
// So each step tells which part of the target has which events of the source.
type step struct {
	// Source and Target are the IDs of the streams.
	Source string `json:"source"`
	Target string `json:"target"`
	// The target has the events of the source up to the sequences After, and no others, up to its own sequences Ends.
	After []int64 `json:"after"`
	Ends  []int64 `json:"ends"`
	// Through is where the next round ends in the source. It equals After if none has begun.
	Through []int64 `json:"through"`
	// Erased stands for the erased IDs that the target has. While IsErasing is set, further ones may follow Ends.
	Erased    digest `json:"erased,omitzero"`
	IsErasing bool   `json:"is_erasing,omitzero"`
	// Finished stands for the progress in the target at the end of Copy. Only that step has it.
	Finished digest `json:"finished,omitzero"`
}

// journal is a stream in the target store. It is there so that it goes back in time together with the target.
type journal struct {
	*side
	last     step
	sequence int64 // of the last step that was written
	marked   int64 // the sum of After in the last step that this run has marked
}

// namePrefix begins the name of a journal, and of the group that keeps the events of a source.
const namePrefix = "rheo-copy-"

// markType is the type of a few steps that are spread over the copy. Reading only these is enough to find events.
const markType = "mark"

// JournalName returns the name of the stream in which a copy to this target records its progress.
func JournalName(target string) string {
	if len(namePrefix+target) > store.MaxNameBytes {
		return namePrefix + shortHash(target)
	}
	return namePrefix + target
}

func shortHash(text string) string {
	var d digest
	d.add(text)
	return strconv.FormatUint(uint64(d)>>24, 36)
}

func newJournal(target *side) *journal {
	return &journal{side: newSide(target.store, JournalName(target.name), target.logger)}
}

// load reads the last step. If there is none, its sequence is 0.
func (j *journal) load(ctx context.Context) error {
	j.last = step{}
	j.sequence = 0
	last, err := rheo.Collect(j.stream.Query(ctx, rheo.Filter{}, &rheo.QueryOptions{Descending: true, Limit: 1}))
	if errors.Is(err, rheo.ErrNotFound) || err == nil && len(last) == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	j.sequence = last[0].Sequence
	j.last, err = j.decodeStep(&last[0])
	return err
}

func (j *journal) decodeStep(e *rheo.Event) (s step, err error) {
	if json.Unmarshal(e.Payload, &s) != nil || s.Target == "" || len(s.After) == 0 || len(s.After) != len(s.Through) {
		return s, fmt.Errorf("%w: the stream %s is not from a copy; use another name for the target", rheo.ErrConflict, j.name)
	}
	return s, nil
}

// readSteps passes the steps of these types to use, or all if there are no types.
func (j *journal) readSteps(ctx context.Context, types []string, use func(*step) error) error {
	for e, err := range j.stream.Query(ctx, rheo.Filter{Types: types}, nil) {
		if err != nil {
			return err
		}
		s, err := j.decodeStep(&e)
		if err == nil {
			err = use(&s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write appends j.last, unless another run has written a step meanwhile.
func (j *journal) write(ctx context.Context) error {
	e := rheo.Event{
		ID: fmt.Sprint(j.sequence+1, "-", time.Now().UnixNano()), Type: "step", Stream: j.name, Payload: rheo.JSON(j.last),
		Timestamp: time.Now().UTC().Truncate(time.Microsecond),
	}
	if done := sum(j.last.After); j.sequence == 0 || done-j.marked >= roundEvents/2 {
		e.Type = markType
		j.marked = done
	}
	_, _, err := j.store.Append(ctx, store.AppendRequest{Stream: j.name, Expected: map[int]int64{0: j.sequence}}, []rheo.Event{e})
	if errors.Is(err, store.ErrOtherLast) {
		return fmt.Errorf("%w: another copy to this target is running or has run in the meantime", rheo.ErrConflict)
	}
	j.sequence++
	return err
}

const startOver = "delete the target stream, and copy again"

// open creates the target if it does not exist, and finds out where the copy continues.
func (c *copier) open(ctx context.Context) (err error) {
	if c.source, err = c.from.readInfo(ctx); err != nil {
		return err
	}
	config := rheo.StreamConfig{Partitions: c.options.Partitions}
	if _, err := c.to.readInfo(ctx); errors.Is(err, rheo.ErrNotFound) {
		config.IndexKeys = c.source.Config.IndexKeys
		if config.Partitions == 0 {
			config.Partitions = c.source.Config.Partitions
		}
	} else if err != nil {
		return err
	}
	c.mayHaveWritten = true
	if _, err := c.to.client.EnsureStream(ctx, c.to.name, &config); err != nil {
		return errors.Unwrap(err)
	}
	if err := c.loadJournal(ctx); err != nil {
		return err
	}
	if c.journal.last.Target != c.target.ID {
		if err := c.beginJournal(ctx); err != nil {
			return err
		}
	}
	return c.resume(ctx)
}

func (c *copier) loadJournal(ctx context.Context) (err error) {
	if c.target, err = c.to.readInfo(ctx); err != nil {
		return err
	}
	if c.target.ID == c.source.ID && c.to.name == c.from.name {
		return fmt.Errorf("%w: the target is the source itself; name another store or another stream", rheo.ErrInvalid)
	}
	return c.journal.load(ctx)
}

func (c *copier) beginJournal(ctx context.Context) error {
	j := c.journal
	if sum(c.target.Last) > 0 {
		return fmt.Errorf("%w: the target stream %q has events that no copy has written; use another name, or delete it", rheo.ErrConflict, c.to.name)
	}
	if j.sequence > 0 { // of a stream that was deleted
		if err := c.releaseSource(ctx, j.last.Target); err != nil {
			return err
		}
		if err := j.store.DeleteStream(ctx, j.name); err != nil {
			return err
		}
	}
	start := make([]int64, len(c.source.Last))
	j.last = step{Source: c.source.ID, Target: c.target.ID, After: start, Through: start, Ends: c.target.Last}
	j.sequence = 0
	return j.store.EnsureStream(ctx, j.name, rheo.StreamConfig{Partitions: 1})
}

// resume checks that both streams are as the journal says.
func (c *copier) resume(ctx context.Context) error {
	step := &c.journal.last
	c.isRepeated = !slices.Equal(step.After, step.Through)
	if step.IsErasing {
		step.Ends = c.target.Last
		step.IsErasing = false
	}
	if step.Finished != 0 {
		if now, err := c.to.digestProgress(ctx); err != nil {
			return err
		} else if now != step.Finished {
			return errInUse
		}
		step.Finished = 0
	}
	if err := c.readTarget(ctx); err != nil {
		return err
	}
	return c.readSource(ctx)
}

var errInUse = fmt.Errorf("%w: the target is in use, so nothing more can be copied to it; if you have not moved to it yet, %s", rheo.ErrConflict, startOver)

// readTarget reads c.target, and checks that it has no more events than the copy can have appended.
func (c *copier) readTarget(ctx context.Context) (err error) {
	step := &c.journal.last
	if c.target, err = c.to.readInfo(ctx); err != nil {
		return err
	}
	if c.target.ID != step.Target || !isAtLeast(c.target.Last, step.Ends) {
		return fmt.Errorf("%w: the target has lost events of the copy; %s", rheo.ErrConflict, startOver)
	}
	if sum(c.target.Last)-sum(step.Ends) > sum(step.Through)-sum(step.After) {
		return errInUse
	}
	return nil
}

// readSource reads c.source, and checks that it still has what the copy relies on.
func (c *copier) readSource(ctx context.Context) (err error) {
	step := &c.journal.last
	if step.Source == c.source.ID {
		if err := c.holdSource(ctx); err != nil {
			return err
		}
	}
	if c.source, err = c.from.readInfo(ctx); err != nil {
		return err
	}
	if c.source.ID != step.Source || !isAtLeast(c.source.Last, step.Through) {
		return fmt.Errorf("%w: the target is a copy of another stream, or the source has lost events; %s", rheo.ErrConflict, startOver)
	}
	for p, first := range c.source.First {
		if first-1 > step.Through[p] && sum(step.Through) > 0 {
			return fmt.Errorf("%w: retention has removed events of the source that were not copied; %s", rheo.ErrConflict, startOver)
		}
	}
	return nil
}

func isAtLeast(sequences, others []int64) bool {
	for p := range others {
		if p >= len(sequences) || sequences[p] < others[p] {
			return false
		}
	}
	return true
}

const holdReason = "keeps the events for rheo copy; if you give up the copy, delete this group"

// holdSource keeps retention from removing any event. Events that were copied must stay, too: one of them may still be erased, and only
// the source could tell.
func (c *copier) holdSource(ctx context.Context) error {
	if config := &c.source.Config; config.MaxAge <= 0 && config.MaxEvents <= 0 || time.Since(c.heldAt) < time.Minute {
		return nil
	}
	s := c.from.store
	name := namePrefix + shortHash(c.target.ID)
	if err := s.EnsureGroup(ctx, c.from.name, name, rheo.GroupConfig{}, make([]int64, len(c.source.Last))); err != nil {
		return err
	}
	if err := s.PauseGroup(ctx, c.from.name, name, holdReason, time.Time{}); err != nil {
		return err
	}
	c.heldAt = time.Now()
	return s.KeepAlive(ctx, []store.GroupName{{Stream: c.from.name, Group: name}})
}

func (c *copier) releaseSource(ctx context.Context, targetID string) error {
	return c.from.deleteGroup(ctx, namePrefix+shortHash(targetID))
}

func (s *side) deleteGroup(ctx context.Context, name string) error {
	if err := s.store.DeleteGroup(ctx, s.name, name); !errors.Is(err, rheo.ErrNotFound) {
		return err
	}
	return nil
}
