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

// A copy can take hours and be killed at any moment, so it records its progress in a small stream called the journal.
// Each entry, or step, says something like "the target has the source's events up to 20,000, and the next round ends at
// 30,000". The last step also lets the next run detect that someone has used the target, or that retention has removed
// events before they were copied.

// step is a journal entry. It is written before its round appends anything, and a resumed copy repeats the last step's
// whole round. Together, the steps show which part of the target contains which source events.
type step struct {
	// Source and Target are stream IDs.
	Source string `json:"source"`
	Target string `json:"target"`
	// The target's events up to Ends are exactly the source's events up to After. Both have one sequence number per
	// partition.
	After []int64 `json:"after"`
	Ends  []int64 `json:"ends"`
	// Through is where the next round ends in the source. It equals After if no round is in progress.
	Through []int64 `json:"through"`
	// Erased is the digest of the erased IDs that have been copied. While IsErasing is set, the target may have
	// stand-ins (see erased.go) beyond Ends.
	Erased    digest `json:"erased,omitzero"`
	IsErasing bool   `json:"is_erasing,omitzero"`
	// Finished is the target's digestProgress when Copy succeeded. It is set only in the final step.
	Finished digest `json:"finished,omitzero"`
}

// journal is kept in the target store, so that restoring a backup rolls back the journal and the target together.
type journal struct {
	*side
	last     step
	sequence int64 // sequence number of the last step written
	marked   int64 // sum(After) when this run last wrote a mark
}

// namePrefix starts the names of journals, and of the groups that protect a source from retention.
const namePrefix = "rheo-copy-"

// markType is the event type of marks: occasional steps that serve as a sparse index from source to target positions.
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

// load reads the last step. If the journal is missing or empty, j.sequence is 0.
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

// readSteps calls use for each step of the given types, or for every step if types is empty.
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

// write appends j.last. It returns ErrConflict if another run has written a step in the meantime.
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

// open creates the target if necessary, and works out where to resume.
func (c *copier) open(ctx context.Context) (err error) {
	if c.source, err = c.from.readInfo(ctx); err != nil {
		return err
	}
	if err := c.settleInheritance(ctx); err != nil {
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
	if j.sequence > 0 { // the journal is left over from a deleted target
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

// resume checks that both streams are consistent with the journal's last step.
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

// readTarget refreshes c.target, and checks that it has neither lost events nor gained more than the copy could have
// appended.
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

// readSource refreshes c.source, and checks that it is the same stream and has lost no events that still need copying.
func (c *copier) readSource(ctx context.Context) (err error) {
	step := &c.journal.last
	if step.Source == c.source.ID {
		if err := c.protectSource(ctx); err != nil {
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

const protectReason = "keeps the events for rheo copy; if you give up the copy, delete this group"

// protectSource creates a paused group that stops retention from trimming the source. Even events that have been copied
// must stay, because they could still be erased, and the copy can only learn that from the source's log.
func (c *copier) protectSource(ctx context.Context) error {
	if config := &c.source.Config; config.MaxAge <= 0 && config.MaxEvents <= 0 || time.Since(c.protectedAt) < time.Minute {
		return nil
	}
	s := c.from.store
	name := namePrefix + shortHash(c.target.ID)
	if err := s.EnsureGroup(ctx, c.from.name, name, rheo.GroupConfig{Ordering: rheo.OrderingNone}, make([]int64, len(c.source.Last))); err != nil {
		return err
	}
	if err := s.PauseGroup(ctx, c.from.name, name, protectReason, time.Time{}); err != nil {
		return err
	}
	c.protectedAt = time.Now()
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
