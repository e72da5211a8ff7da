package rheo

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Retention removes events from the start of each partition, once they exceed MaxAge or MaxEvents and every group has
// reached them. If a group has reached an event but not finished it, the store retains a copy. Package
// internal/retention decides when to do that.
//
// For example, suppose that MaxAge allows trimming up to sequence 9000, while the slowest group has reached 7500 and is
// still retrying event 12. Trim removes up to 7500 in steps of 1,000, and the store retains a copy of event 12. The
// other 1,500 events count as overdue.

// Trim removes the events that exceed the stream's MaxAge or MaxEvents, and returns the number removed. You rarely
// need to call it, because running consumers trim in the background.
//
// Trim keeps events that a group has not reached, unless that group is abandoned; see
// [StreamConfig].AbandonedAfter. An event that a group has started but not finished is never lost: it either stays
// in the log or is retained as a copy; see [StreamInfo].Kept. [Stream.Info] tells you which group is holding events
// back.
func (s *Stream) Trim(ctx context.Context) (int64, error) { return s.trim(ctx, true) }

func (s *Stream) trim(ctx context.Context, checksAllKept bool) (int64, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return 0, s.wrapError("trim", err)
	}
	done, err := s.trimOld(ctx, &info, retention.Pace{Step: retention.Step})
	if err == nil && checksAllKept && info.Config.hasRetention() {
		err = s.checkAllKept(ctx, &info)
	}
	return done.Removed, s.wrapError("trim", markAmbiguous(err, done.Removed > 0))
}

// trimOld removes expired events in steps. The store never loses an unfinished event, but after a large replay it would
// have to copy every replayed one, so trimOld rereads the groups' progress before each step.
func (s *Stream) trimOld(ctx context.Context, info *StreamInfo, pace retention.Pace) (done retention.Result, err error) {
	if !info.Config.hasRetention() {
		return done, nil
	}
	done.TimeToOld, err = s.findTimeToOld(ctx, info)
	if err != nil {
		return done, err
	}
	if done.TimeToOld > 0 {
		return done, s.checkSomeKept(ctx, info)
	}
	needs, err := s.readNeeds(ctx, info, pace.LeavesOpen)
	if err != nil {
		return done, err
	}
	old, err := s.findOld(ctx, info, needs.Reached)
	if err != nil {
		return done, err
	}
	plan, err := s.planTrim(ctx, info.First, old, needs)
	began := time.Now()
	// Each plan trims up to plan.Through. If plan.Goal lies further on, the next plan continues from there.
	//
	// Listed counts the pending events that planning read but could not trim past. The background task uses it to
	// decide how long to avoid such reads.
	for isNewPlan := true; err == nil && ctx.Err() == nil; {
		if isNewPlan {
			done.Copied += plan.Copied
			done.Listed += plan.Listed
		}
		stepBegan := time.Now()
		var n int64
		n, err = s.client.store.Trim(ctx, store.TrimRequest{
			Stream: s.name, StreamID: info.ID, Limit: pace.Step, Through: plan.Through, Retention: info.Config.retention(),
		})
		done.Removed += n
		done.Left = max(0, info.countThrough(plan.Goal)-done.Removed)
		if err != nil {
			return done, err
		}
		isPlanUsedUp := n < pace.Step
		if isPlanUsedUp && (isNewPlan && n == 0 || slices.Equal(plan.Through, plan.Goal)) {
			done.Left = 0 // another process may have removed the rest
			return done, nil
		}
		// Sleep for Rest times the step's duration, to limit the load on the store.
		timing.WaitUnlessEnded(time.Duration(pace.Rest)*time.Since(stepBegan), ctx.Done())
		if pace.MaxTime > 0 && time.Since(began) >= pace.MaxTime && done.Left > 0 {
			return done, nil
		}
		needs, err = s.readNeeds(ctx, info, pace.LeavesOpen)
		isNewPlan = err == nil && (isPlanUsedUp || needs.HasGrownSince(&plan.Needs))
		if isNewPlan {
			plan, err = s.planRest(ctx, old, needs)
		}
	}
	return done, cmp.Or(ctx.Err(), err)
}

// planRest is like planTrim, but first rereads the start of the log, which earlier steps have moved.
func (s *Stream) planRest(ctx context.Context, old []int64, needs retention.Needs) (retention.Plan, error) {
	info, err := s.readInfo(store.AllowPending(ctx), s.client.store)
	if err != nil {
		return retention.Plan{}, err
	}
	if len(info.First) != len(old) {
		return retention.Plan{}, fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	return s.planTrim(ctx, info.First, old, needs)
}

// countThrough counts the events up to sequence number through[p] in each partition p.
func (i *StreamInfo) countThrough(through []int64) (n int64) {
	for p := range through {
		n += max(0, through[p]-i.First[p]+1)
	}
	return n
}

func (c *StreamConfig) hasRetention() bool { return c.MaxAge > 0 || c.MaxEvents > 0 }

func (c *StreamConfig) retention() store.Retention {
	return store.Retention{MaxAge: c.MaxAge, MaxEvents: c.MaxEvents, AbandonedAfter: c.AbandonedAfter}
}

// describeRetention sets Kept, Overdue, HeldBy and Removable.
func (s *Stream) describeRetention(ctx context.Context, info *StreamInfo) (err error) {
	if slices.Max(info.First) > 1 {
		info.Kept, _, err = s.countKept(ctx)
	}
	if err != nil || !info.Config.hasRetention() {
		return err
	}
	needs, err := s.readNeeds(ctx, info, false)
	if err != nil {
		return err
	}
	old, err := s.findOld(ctx, info, info.Last)
	if err != nil {
		return err
	}
	plan, err := s.planTrim(ctx, info.First, old, needs)
	if err != nil {
		return err
	}
	info.Removable = info.countThrough(plan.Goal)
	most := int64(0)
	for p := range old {
		held := old[p] - max(plan.Goal[p], info.First[p]-1)
		if held <= 0 {
			continue
		}
		info.Overdue += held
		if held > most {
			most = held
			info.HeldBy = plan.HeldBy[p]
		}
	}
	return nil
}

// readNeeds reads the groups' progress to find out how far the log can be trimmed. If leavesOpen is true, trimming
// stops at each group's frontier (its committed offset), so that no pending event has to be copied.
func (s *Stream) readNeeds(ctx context.Context, info *StreamInfo, leavesOpen bool) (retention.Needs, error) {
	infos, err := s.client.store.Groups(ctx, s.name)
	var groups []retention.Group
	for i := range infos {
		g := &infos[i]
		isAbandoned := info.Config.AbandonedAfter > 0 && g.Idle > info.Config.AbandonedAfter
		// A different partition count means that the stream was recreated, in which case the store will refuse the
		// trim.
		if isAbandoned || len(g.Partitions) != len(info.Last) {
			continue
		}
		progress := make([]retention.Progress, len(g.Partitions))
		for j := range g.Partitions {
			p := &g.Partitions[j]
			progress[j] = retention.Progress{Frontier: p.Frontier, Cursor: p.Cursor(), Open: p.InFlight + p.Retrying}
		}
		groups = append(groups, retention.Group{Name: g.Name, Partitions: progress})
	}
	trimsPastOpen := !leavesOpen && s.client.store.Capabilities().KeepsOpen
	return retention.FindNeeds(groups, info.Last, trimsPastOpen), err
}

func (s *Stream) planTrim(ctx context.Context, first, old []int64, needs retention.Needs) (retention.Plan, error) {
	return retention.Planner{Store: s.client.store, Stream: s.name}.PlanTrim(ctx, first, old, needs)
}

// TrimBacklog returns the number of expired events left over after this process's last background trim. The result
// covers each stream that has a retention limit and that this process consumes. Only one process trims a stream at a
// time, and the others report 0. If the number keeps growing for minutes, events are arriving faster than the database
// can remove them. The number excludes events that a group still needs; see [StreamInfo].Overdue.
func (c *Client) TrimBacklog() map[string]int64 {
	c.runs.mu.Lock()
	m := c.runs.maintenance
	c.runs.mu.Unlock()
	if m == nil {
		return nil
	}
	return m.TrimBacklog()
}

// checkSomeKept makes the store check its next batch of retained copies and delete those that no group needs. A Through
// of zeros trims nothing from the log.
func (s *Stream) checkSomeKept(ctx context.Context, info *StreamInfo) error {
	_, err := s.client.store.Trim(ctx, store.TrimRequest{Stream: s.name, StreamID: info.ID, Limit: retention.Step, Through: make([]int64, len(info.Last))})
	return err
}

// checkAllKept checks the remaining retained copies after a trim, which has already checked some.
func (s *Stream) checkAllKept(ctx context.Context, info *StreamInfo) error {
	n, _, err := s.countKept(ctx)
	for range retention.CountChecks(n) {
		if err == nil {
			err = s.checkSomeKept(ctx, info)
		}
	}
	return err
}

// An event is old if it exceeds MaxAge or MaxEvents. The functions below find the old events without regard to groups,
// and Trim removes the ones that no group needs.

// findTimeToOld returns how long it will take for an event to expire, assuming no further appends, or 0 if one has
// already expired. Checking this first is cheaper than reading the progress of hundreds of groups.
func (s *Stream) findTimeToOld(ctx context.Context, info *StreamInfo) (time.Duration, error) {
	if most := info.Config.MaxEvents; most > 0 && info.Events > most {
		return 0, nil
	}
	shortest := time.Duration(math.MaxInt64)
	if info.Config.MaxAge <= 0 {
		return shortest, nil
	}
	oldest := storedTime(time.Now().Add(-info.Config.MaxAge))
	young, err := s.findFirstUpTo(ctx, info, info.First, timesBetween(oldest, time.Now().Add(clockSlack)))
	if err != nil {
		return 0, err
	}
	for p := range young {
		if info.countIn(p) == 0 {
			continue
		}
		if young[p].Sequence == 0 {
			return 0, nil
		}
		shortest = min(shortest, time.UnixMicro(young[p].Timestamp).Sub(oldest))
	}
	return shortest, nil
}

// findOld returns the sequence number of the last expired event in each partition p, but at most until[p].
func (s *Stream) findOld(ctx context.Context, info *StreamInfo, until []int64) ([]int64, error) {
	old := make([]int64, len(info.Last))
	limit := info.limitPartitions()
	for p, last := range info.Last {
		old[p] = min(last-limit, until[p])
	}
	if info.Config.MaxAge <= 0 {
		return old, nil
	}
	aged, err := s.findLastAged(ctx, info, storedTime(time.Now().Add(-info.Config.MaxAge)), until)
	if err != nil {
		return nil, err
	}
	for p := range old {
		old[p] = max(old[p], aged[p])
	}
	return old, nil
}

// clockSlack is how far in the future a timestamp may be because of clock skew.
const clockSlack = time.Minute

// findLastAged returns the sequence number up to which the events of each partition p are older than t, but at most
// until[p]. An event with a timestamp in the future counts as old once an old event follows it, because otherwise one
// bad timestamp would block the trimming of all later events.
func (s *Stream) findLastAged(ctx context.Context, info *StreamInfo, t time.Time, until []int64) ([]int64, error) {
	future := time.Now().Add(clockSlack)
	first, err := s.findFirstUpTo(ctx, info, until, timesSince(t))
	if err != nil {
		return nil, err
	}
	aged := slices.Clone(until)
	// doubtful[p] is how far to search partition p again if a future timestamp stopped the first search, or else 0.
	doubtful := make([]int64, len(until))
	for p := range first {
		if first[p].Sequence == 0 {
			continue
		}
		aged[p] = first[p].Sequence - 1
		if first[p].Timestamp > future.UnixMicro() {
			doubtful[p] = until[p]
		}
	}
	if slices.Max(doubtful) == 0 {
		return aged, nil
	}
	young, err := s.findFirstUpTo(ctx, info, doubtful, timesBetween(t, future))
	if err != nil {
		return nil, err
	}
	for p := range young {
		if young[p].Sequence > 0 {
			doubtful[p] = young[p].Sequence - 1
		}
	}
	last, err := s.findLastUpTo(ctx, info, doubtful, timesBefore(t))
	if err != nil {
		return nil, err
	}
	for p := range last {
		aged[p] = max(aged[p], last[p].Sequence)
	}
	return aged, nil
}

// limitPartitions returns the per-partition cap that brings the stream within MaxEvents, so that only the largest
// partitions lose events.
func (i *StreamInfo) limitPartitions() int64 {
	largest := int64(0)
	for p := range i.Last {
		largest = max(largest, i.countIn(p))
	}
	if i.Config.MaxEvents <= 0 || i.Events <= i.Config.MaxEvents {
		return largest
	}
	// This binary search cannot use sort.Search, because a partition's size may not fit into an int.
	fits, tooMany := int64(0), largest
	for tooMany-fits > 1 {
		limit := fits + (tooMany-fits)/2
		total := int64(0)
		for p := range i.Last {
			total += min(i.countIn(p), limit)
		}
		if total > i.Config.MaxEvents {
			tooMany = limit
		} else {
			fits = limit
		}
	}
	return fits
}

// RetainedSince returns the time before which retention has removed events from the log, or the zero time if it has
// removed none. Check it before a [Group.Replay] or [Group.Seek], which can only redeliver events that still exist.
//
// The time is an estimate from the oldest remaining events, because removed events leave no timestamps behind.
func (s *Stream) RetainedSince(ctx context.Context) (time.Time, error) {
	since, err := s.findRetainedSince(ctx)
	return since, s.wrapError("find the oldest events of", err)
}

func (s *Stream) findRetainedSince(ctx context.Context) (time.Time, error) {
	if err := s.checkCall(ctx); err != nil {
		return time.Time{}, err
	}
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return time.Time{}, err
	}
	var starts []time.Time // first timestamp of each trimmed, non-empty partition
	var latest time.Time
	for partition, first := range info.First {
		if first <= 1 {
			continue
		}
		filter := Filter{Where: []Condition{{Field: "partition", Op: "=", Value: partition}}}
		oldest, err := Collect(s.query(ctx, filter, QueryOptions{Limit: 1}))
		if err != nil {
			return time.Time{}, err
		}
		start := time.Now()
		if len(oldest) > 0 {
			start = oldest[0].Timestamp
			starts = append(starts, start)
		}
		latest = timing.Later(latest, start)
	}
	cutoff := time.Now().Add(-info.Config.MaxAge)
	if info.Config.MaxEvents > 0 || info.Config.MaxAge <= 0 || latest.Before(cutoff) {
		return latest, nil
	}
	// If a partition's first event is newer than the cutoff, the partition had no events in between, unless MaxAge used
	// to be shorter and removed them.
	mayHaveBeenShorter := info.LastChange != nil && info.LastChange.Time.After(cutoff)
	switch {
	case !mayHaveBeenShorter:
		return cutoff, nil
	case len(starts) == 0:
		return latest, nil
	}
	return timing.Later(cutoff, slices.MinFunc(starts, time.Time.Compare)), nil
}
