package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storehook"
)

const (
	// detailedGroups is for how many groups one call of Read gets each kind of events; see budget.
	detailedGroups = 12
	// maxPending is how many pending events of a group it reads.
	maxPending = 1000
	// sampledEvents is how many it reads if none has failed, and how many of the unreached events. The latter come
	// from sampledPlaces places of the log.
	sampledEvents = 100
	sampledPlaces = 10
	// exactLetters is the number of dead letters up to which LastFailedAt of a group considers them all.
	// It must equal storeparts.LastDeadLetters.
	exactLetters = 20
)

// Reader gets the [State] of groups from the store. It reads their timelines and schedules with a few round trips for
// all. Even if thousands of groups are in trouble, it reads events of only 12 for each kind of trouble; the others
// are diagnosed by their counts.
type Reader struct {
	Client *rheo.Client
	// History notes the groups for later calls, and gives them the trend since. Default: the trend of the timeline.
	History *History
	// SkipSchedules saves a round trip, if you set [State].Schedule yourself.
	SkipSchedules bool
	// SkipNames saves the reads that only name the key that fills a backlog, and the event of a call that hangs.
	SkipNames bool
	// Keys is how many waiting keys of a group to read. Default: 20.
	Keys int
	// LimitGroups is for how many groups to read the limits, which takes three round trips for each. Default: all that have some.
	LimitGroups int
	// SkipDeadLetters saves reading them. Their finding then names no error.
	SkipDeadLetters bool
}

// budget counts for how many more groups a call may read each kind of detail.
type budget struct{ limits, pending, waiting, logs, newLetters, oldLetters int }

// take reports whether one more read is allowed, and counts it.
func take(left *int) bool {
	*left--
	return *left >= 0
}

// Read returns a state for each of the groups, which you have just got from the client. If it fails, it still returns all states, but
// some lack their details.
func (r Reader) Read(ctx context.Context, groups ...rheo.GroupInfo) ([]State, error) {
	now := time.Now()
	states := make([]State, len(groups))
	for i := range groups {
		states[i] = State{Group: groups[i], Now: now}
		if r.History != nil {
			states[i].Trend = r.History.Add(&groups[i], now)
			states[i].seen = r.History.listHour(&groups[i])
		}
	}
	if err := cmp.Or(r.readTimelines(ctx, states), r.readSchedules(ctx, states)); err != nil {
		return states, err
	}
	left := budget{cmp.Or(r.LimitGroups, math.MaxInt), detailedGroups, detailedGroups, detailedGroups, detailedGroups, detailedGroups}
	// If the time runs out, all groups have what matters most.
	for _, read := range []func(context.Context, *State, *budget) error{r.readLimits, r.readEvents, r.readDeadLetters} {
		for i := range states {
			err := read(ctx, &states[i], &left)
			if err != nil && !errors.Is(err, rheo.ErrNotFound) { // or somebody has just deleted the group
				return states, err
			}
		}
	}
	return states, nil
}

func (r Reader) groupOf(s *State) *rheo.Group {
	return r.Client.Stream(s.Group.Stream).Group(s.Group.Name)
}

// readTimelines leaves out the groups of a list that have consumers and nothing to do.
func (r Reader) readTimelines(ctx context.Context, states []State) error {
	var chosen []*State
	var groups []rheo.GroupInfo
	for i := range states {
		if s := &states[i]; len(states) == 1 || s.Group.Unfinished > 0 || !s.Group.HasConsumers {
			chosen = append(chosen, s)
			groups = append(groups, s.Group)
		}
	}
	timelines, err := r.Client.Timelines(ctx, groups...)
	for i := range timelines {
		s := chosen[i]
		s.Timeline = timelines[i]
		if s.Trend.Span == 0 {
			s.Trend = s.findStoredTrend()
		}
	}
	return err
}

var nextScheduled = storehook.NextScheduled.(func(*rheo.Client, context.Context, []string) (map[string]rheo.ScheduleInfo, error))

func (r Reader) readSchedules(ctx context.Context, states []State) error {
	if r.SkipSchedules {
		return nil
	}
	streams := make([]string, len(states))
	for i := range states {
		streams[i] = states[i].Group.Stream
	}
	schedules, err := nextScheduled(r.Client, ctx, streams)
	for i := range states {
		states[i].Schedule = schedules[states[i].Group.Stream]
	}
	return ignoreMissingAccess(err)
}

// ignoreMissingAccess is for a store that lacks a feature, and for the role of a monitor that may read only counts.
func ignoreMissingAccess(err error) error {
	if errors.Is(err, rheo.ErrUnsupported) || errors.Is(err, rheo.ErrRefused) {
		return nil
	}
	return err
}

func (r Reader) readLimits(ctx context.Context, s *State, left *budget) error {
	if !s.Group.HasLimits || !take(&left.limits) {
		return nil
	}
	keys := cmp.Or(r.Keys, 20)
	limits, err := r.groupOf(s).Limits(ctx, keys)
	if err != nil {
		return ignoreMissingAccess(err)
	}
	s.Limits = append([]rheo.Limit{}, limits...)
	s.MoreLimits = len(limits) >= keys && limits[len(limits)-1].Kind != rheo.LimitRate
	return nil
}

func (r Reader) readEvents(ctx context.Context, s *State, left *budget) (err error) {
	if s.measureAge() < backlogAge {
		return nil
	}
	g := &s.Group
	group := r.groupOf(s)
	d := newDiagnosis(s)
	needsKeys := !r.SkipNames && d.hasBacklog() && d.hasConsumer()
	mayWaitOnPurpose := g.PutOff > 0 || slices.ContainsFunc(s.Limits, func(l rheo.Limit) bool { return l.Kind != rheo.LimitRate })
	switch {
	case d.failed+d.calls.Failed > 0 && take(&left.pending):
		err = s.readPending(ctx, group, maxPending)
	case g.Retrying > 0 && (needsKeys || mayWaitOnPurpose) && take(&left.waiting):
		err = s.readPending(ctx, group, sampledEvents)
	}
	needsAge := mayWaitOnPurpose && s.Pending != nil
	if err == nil && needsAge && s.MorePending {
		err = s.readLaterPending(ctx, group)
	}
	needsCall := !r.SkipNames && d.calls.OldestCall >= stuckAge
	if err == nil && (needsAge || (needsKeys || needsCall) && take(&left.logs)) {
		err = s.readNotReached(ctx, group.Stream(), needsKeys)
		if err == nil && needsCall {
			err = s.readOldestCall(ctx, group.Stream(), int(d.calls.OldestPartition), d.calls.OldestSequence)
		}
	}
	return ignoreMissingAccess(err)
}

func (r Reader) readDeadLetters(ctx context.Context, s *State, left *budget) error {
	if r.SkipDeadLetters || !left.allowsLetters(s) {
		return nil
	}
	var err error
	s.DeadLetters, s.MoreDeadLetters, err = r.groupOf(s).RecentDeadLetters(ctx, s.Now.Add(-recently))
	return err
}

// allowsLetters reports whether a group may have recent dead letters, and the budget allows to read them.
func (b *budget) allowsLetters(s *State) bool {
	g := &s.Group
	switch {
	case g.DeadLetters == 0:
		return false
	case g.LastFailedAt.IsZero(), s.Now.Sub(g.LastFailedAt) < recently:
		return take(&b.newLetters)
	}
	return g.DeadLetters > exactLetters && take(&b.oldLetters) // an earlier event may have failed again
}

func (s *State) readPending(ctx context.Context, group *rheo.Group, limit int) (err error) {
	s.Pending, err = collectPending(group.Pending(ctx), limit)
	s.MorePending = len(s.Pending) == limit
	return err
}

// collectPending returns up to limit events, without their payloads and metadata.
func collectPending(events iter.Seq2[rheo.PendingEvent, error], limit int) ([]rheo.PendingEvent, error) {
	pending := []rheo.PendingEvent{}
	for event, err := range events {
		if err != nil {
			return nil, err
		}
		event.Payload = nil
		event.Metadata = nil
		pending = append(pending, event)
		if len(pending) == limit {
			break
		}
	}
	return pending, nil
}

var pendingAfter = storehook.PendingAfter.(func(*rheo.Group, context.Context, int, int64) iter.Seq2[rheo.PendingEvent, error])

// readLaterPending goes on near the end of the partition in which the first events have ended, and in the next one.
// Otherwise the old events of a paused key would hide all others.
func (s *State) readLaterPending(ctx context.Context, group *rheo.Group) error {
	last := s.Pending[len(s.Pending)-1]
	p := &s.Group.Partitions[min(last.Partition, len(s.Group.Partitions)-1)]
	for _, distance := range []int64{maxPending, sampledEvents, 0} {
		after := max(last.Sequence, p.Last-p.NotReached-distance)
		events, err := collectPending(pendingAfter(group, ctx, p.Partition, after), sampledEvents)
		s.laterPending = append(s.laterPending, events...)
		if len(events) < sampledEvents || events[len(events)-1].Partition != p.Partition {
			return err
		}
		last = events[len(events)-1]
	}
	return nil
}

// readNotReached reads the first event that is not reached, or a sample that is spread evenly over all of them.
func (s *State) readNotReached(ctx context.Context, stream *rheo.Stream, isSample bool) error {
	if s.Group.NotReached == 0 {
		return nil
	}
	step := s.Group.NotReached
	limit := 1
	isSelected := func(*rheo.Event) bool { return true }
	if matcher, err := s.Group.Config.Filter.Matcher(); isSample && err == nil {
		limit = sampledEvents / sampledPlaces
		step = max(int64(limit), (step-int64(limit))/(sampledPlaces-1))
		isSelected = matcher
	}
	var offset int64
	for i := range s.Group.Partitions {
		p := &s.Group.Partitions[i]
		for ; offset < p.NotReached; offset += step {
			events, err := readLog(ctx, stream, p.Partition, p.Last-p.NotReached+offset, limit)
			if err != nil {
				return err
			}
			s.NotReached = append(s.NotReached, slices.DeleteFunc(events, func(e rheo.Event) bool { return !isSelected(&e) })...)
		}
		offset -= p.NotReached
	}
	return nil
}

func (s *State) readOldestCall(ctx context.Context, stream *rheo.Stream, partition int, sequence int64) error {
	events, err := readLog(ctx, stream, partition, sequence-1, 1)
	if len(events) > 0 && events[0].Sequence == sequence {
		s.OldestCall = &events[0]
	}
	return err
}

// readLog returns the events after a sequence, without their payloads and metadata.
func readLog(ctx context.Context, stream *rheo.Stream, partition int, after int64, limit int) ([]rheo.Event, error) {
	filter := rheo.Filter{Where: []rheo.Condition{{Field: "partition", Op: "=", Value: partition}}}
	options := &rheo.QueryOptions{Limit: limit}
	if after > 0 {
		options.After = &rheo.Event{Partition: partition, Sequence: after}
	}
	events, err := rheo.Collect(stream.Query(ctx, filter, options))
	for i := range events {
		events[i].Payload = nil
		events[i].Metadata = nil
	}
	return events, err
}
