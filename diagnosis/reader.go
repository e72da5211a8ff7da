package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

const (
	// detailedGroups limits the number of groups for which one Read loads each kind of detail; see budget.
	detailedGroups = 12
	// maxPending limits how many pending events we list per group, and pendingReads limits the store calls that load
	// their contents. laterReads is the same limit for readLaterPending.
	maxPending   = 1000
	pendingReads = 5
	laterReads   = 2
	// sampledEvents is how many events we sample from those that the group has not read yet, spread over
	// sampledPositions positions in the log. It is also the sample size for pending events if none has failed.
	sampledEvents    = 100
	sampledPositions = 7
	// maxPausedKeys limits how many keys we read to find out whether a failed event's key is paused.
	maxPausedKeys = 1000
	// A group's LastFailedAt is exact only if it has at most exactLetters dead letters. The value must equal
	// storeparts.LastDeadLetters.
	exactLetters = 20
)

// Reader loads the [State] of groups from the store. It reads all their timelines and schedules in a few round
// trips. To bound the cost when thousands of groups have problems, it reads individual events for only 12 groups
// per kind of problem, and the rest are diagnosed from their counts. A group costs at most 30 store calls, whatever
// state it is in.
type Reader struct {
	Client *rheo.Client
	// At is when you asked the client for the groups. Set it so that a slow store does not make events look older than
	// they were. Default: now.
	At time.Time
	// History records each reading, so that later calls can compute a trend. Default: the trend comes from the
	// timeline.
	History *History
	// SkipSchedules saves a round trip. Use it if you set [State].Schedule yourself.
	SkipSchedules bool
	// SkipNames skips the reads that only identify which key dominates a backlog, or which event a handler is
	// hanging on.
	SkipNames bool
	// Keys is the number of limited keys to read per group. Default: 20.
	Keys int
	// LimitGroups is the maximum number of groups whose limits are read, at three round trips each. Default: all
	// groups that have limits.
	LimitGroups int
	// SkipDeadLetters skips reading the dead letters unless the verdict depends on them. Their finding then
	// includes no error message.
	SkipDeadLetters bool
}

// budget counts the groups for which one Read has loaded each kind of detail.
type budget struct{ limits, laterLimits, pending, waiting, logs, newLetters, oldLetters atomic.Int64 }

func take(used *atomic.Int64) bool { return used.Add(1) <= detailedGroups }

// Read returns the state of each group. Pass it freshly read [rheo.GroupInfo] values.
//
// If ctx expires or a store call fails, Read returns the first error along with all states. You can still diagnose
// them, and their reports say what is missing. Give ctx a deadline, so that a slow group cannot hold up the others.
func (r Reader) Read(ctx context.Context, groups ...rheo.GroupInfo) ([]State, error) {
	ctx = storehook.MarkMonitoring(ctx)
	now := cmp.Or(r.At, time.Now())
	states := make([]State, len(groups))
	for i := range groups {
		states[i] = State{Group: groups[i], Now: now}
		if r.History != nil {
			states[i].Trend = r.History.Add(&groups[i], now)
			states[i].seen = r.History.listHour(&groups[i])
		}
	}
	timelinesErr := r.readTimelines(ctx, states)
	schedulesErr := r.readSchedules(ctx, states)
	var used budget
	errs := make([]error, len(states))
	timing.ShareDeadline(ctx, len(states), func(ctx context.Context, i int) {
		errs[i] = r.readDetails(ctx, &states[i], &used)
	})
	namesErr := r.readNames(ctx, states)
	return states, cmp.Or(timelinesErr, schedulesErr, cmp.Or(errs...), namesErr)
}

// readNames finds out how the suggested commands must name each stream. It makes no store call if there are none.
func (r Reader) readNames(ctx context.Context, states []State) error {
	var streams []string
	for i := range states {
		if slices.ContainsFunc(Diagnose(&states[i]).Findings, func(f Finding) bool { return f.Command != nil }) {
			streams = append(streams, states[i].Group.Stream)
		}
	}
	tables, err := reasons.ReadJobTables(ctx, r.Client, streams...)
	for i := range states {
		states[i].nameAlone = tables.NameAlone(states[i].Group.Stream, states[i].Group.Name)
	}
	if errors.Is(err, rheo.ErrRefused) { // as in noteError
		return nil
	}
	return err
}

// readDetails makes no store call for a healthy group without limits.
func (r Reader) readDetails(ctx context.Context, s *State, used *budget) error {
	lettersErr := s.noteError(partDeadLetters, r.readDeadLetters(ctx, s, used))
	limitsErr := s.noteError(partLimits, r.readLimits(ctx, s, used))
	eventsErr := s.noteError(partEvents, r.readEvents(ctx, s, used))
	return cmp.Or(lettersErr, limitsErr, eventsErr)
}

// noteError marks the part as missing if reading it failed. It ignores the errors caused by a group that was just
// deleted, a store that lacks the feature, or a monitoring role that may only read counts.
func (s *State) noteError(part string, err error) error {
	if err == nil || errors.Is(err, rheo.ErrNotFound) || errors.Is(err, rheo.ErrUnsupported) || errors.Is(err, rheo.ErrRefused) {
		return nil
	}
	s.missing = append(s.missing, part)
	return err
}

func (r Reader) groupOf(s *State) *rheo.Group {
	return r.Client.Stream(s.Group.Stream).Group(s.Group.Name)
}

// readTimelines loads the groups' timelines. When there are several groups, it skips the obviously healthy ones, which
// have consumers, no unfinished events and no recent dead letters.
func (r Reader) readTimelines(ctx context.Context, states []State) error {
	var chosen []*State
	var groups []rheo.GroupInfo
	for i := range states {
		if s := &states[i]; len(states) == 1 || s.Group.Unfinished > 0 || !s.Group.HasConsumers || s.mayHaveRecentLetters() {
			chosen = append(chosen, s)
			groups = append(groups, s.Group)
		}
	}
	timelines, err := r.Client.Timelines(ctx, groups...)
	for _, s := range chosen {
		err = s.noteError(partTimeline, err)
	}
	for i := range timelines {
		s := chosen[i]
		s.Timeline = timelines[i]
		if s.Trend.Span == 0 {
			s.Trend = s.findStoredTrend()
		}
	}
	return err
}

func (r Reader) readSchedules(ctx context.Context, states []State) error {
	if r.SkipSchedules {
		return nil
	}
	streams := make([]string, len(states))
	for i := range states {
		streams[i] = states[i].Group.Stream
	}
	schedules, err := rheohook.Funcs.NextScheduled(r.Client, ctx, streams)
	for i := range states {
		states[i].Schedule = schedules[states[i].Group.Stream]
		err = states[i].noteError(partSchedule, err)
	}
	return err
}

func (r Reader) readLimits(ctx context.Context, s *State, used *budget) error {
	if !s.Group.HasLimits || r.LimitGroups != 0 && used.limits.Add(1) > int64(r.LimitGroups) {
		return nil
	}
	keys := cmp.Or(r.Keys, 20)
	limits, err := r.groupOf(s).Limits(ctx, keys)
	if err != nil {
		return err
	}
	s.Limits = append([]rheo.Limit{}, limits...)
	s.MoreLimits = mayHaveMorePauses(limits, keys)
	if s.MoreLimits && s.Group.Retrying > 0 && !r.SkipNames && take(&used.laterLimits) {
		s.readLaterLimits(ctx, r.groupOf(s))
	}
	return nil
}

// readLaterLimits ignores errors, because the advice then allows for unknown pauses.
func (s *State) readLaterLimits(ctx context.Context, group *rheo.Group) {
	limits, err := group.Limits(ctx, maxPausedKeys)
	if err != nil {
		return
	}
	s.moreLaterLimits = mayHaveMorePauses(limits, maxPausedKeys)
	s.laterLimits = slices.DeleteFunc(limits, func(l rheo.Limit) bool {
		return slices.ContainsFunc(s.Limits, func(known rheo.Limit) bool { return known.Key == l.Key })
	})
}

// mayHaveMorePauses reports whether a list of up to that many limited keys may have been cut before its last pause or
// throttle.
func mayHaveMorePauses(limits []rheo.Limit, keys int) bool {
	return len(limits) >= keys && limits[len(limits)-1].Kind != rheo.LimitRate
}

func (r Reader) readEvents(ctx context.Context, s *State, used *budget) (err error) {
	if s.measureAge() < backlogAge {
		return nil
	}
	g := &s.Group
	group := r.groupOf(s)
	d := newDiagnosis(s)
	needsKeys := !r.SkipNames && d.hasBacklog() && d.hasConsumer()
	mayWaitOnPurpose := g.PutOff > 0 || slices.ContainsFunc(s.Limits, func(l rheo.Limit) bool { return l.Kind != rheo.LimitRate })
	switch {
	case d.failed+d.calls.Failed > 0 && take(&used.pending):
		err = s.readPending(ctx, group, maxPending, mayWaitOnPurpose)
	case g.Retrying > 0 && (needsKeys || mayWaitOnPurpose) && take(&used.waiting):
		err = s.readPending(ctx, group, sampledEvents, mayWaitOnPurpose)
	}
	needsAge := mayWaitOnPurpose && s.Pending != nil
	needsCall := !r.SkipNames && d.calls.OldestCall >= stuckAge
	if err == nil && (needsAge || (needsKeys || needsCall) && take(&used.logs)) {
		err = s.readNotReached(ctx, group.Stream(), needsKeys)
		if err == nil && needsCall {
			err = s.readOldestCall(ctx, group.Stream(), int(d.calls.OldestPartition), d.calls.OldestSequence)
		}
	}
	return err
}

func (r Reader) readDeadLetters(ctx context.Context, s *State, used *budget) (err error) {
	if s.Group.DeadLetters == 0 {
		return nil
	}
	if newDiagnosis(s).mayRejectAll() || !r.SkipDeadLetters && used.allowsLetters(s) {
		s.DeadLetters, s.MoreDeadLetters, err = rheohook.Funcs.SampleDeadLetters(r.groupOf(s), ctx, &s.Group, s.Now.Add(-recently))
	}
	return err
}

func (b *budget) allowsLetters(s *State) bool {
	if s.mayHaveRecentLetters() {
		return take(&b.newLetters)
	}
	// With this many dead letters, LastFailedAt is approximate and can miss an old event that failed again recently.
	return s.Group.DeadLetters > exactLetters && take(&b.oldLetters)
}

func (s *State) mayHaveRecentLetters() bool {
	g := &s.Group
	return g.DeadLetters > 0 && (g.LastFailedAt.IsZero() || s.Now.Sub(g.LastFailedAt) < recently)
}

// isUnread reports whether only the event's position and state were loaded, and not its content.
func isUnread(e rheo.PendingEvent) bool { return e.ID == "" }

// readPending samples up to limit pending events, and keeps a partial sample if time runs out. With needsLater, it also
// samples the events beyond the limit.
func (s *State) readPending(ctx context.Context, group *rheo.Group, limit int, needsLater bool) error {
	events, err := rheohook.Funcs.SamplePending(group, ctx, store.PendingRequest{Limit: limit}, pendingReads)
	sample := slices.DeleteFunc(slices.Clone(events), isUnread)
	if len(sample) == 0 && len(events) > 0 {
		return err
	}
	s.Pending = sample
	s.MorePending = len(events) == limit || len(sample) < len(events)
	if err != nil || !needsLater || len(events) < limit {
		return err
	}
	return s.readLaterPending(ctx, group, events[limit-1])
}

// readLaterPending samples beyond the first page of pending events, which a single paused key could fill. It reads near
// the end of the partition in which that page ended, and continues into the next partition.
func (s *State) readLaterPending(ctx context.Context, group *rheo.Group, last rheo.PendingEvent) error {
	p := &s.Group.Partitions[min(last.Partition, len(s.Group.Partitions)-1)]
	for _, distance := range []int64{maxPending, sampledEvents, 0} {
		after := max(last.Sequence, p.Cursor()-distance)
		request := store.PendingRequest{AfterPartition: p.Partition, AfterSequence: after, Limit: sampledEvents}
		events, err := rheohook.Funcs.SamplePending(group, ctx, request, laterReads)
		s.laterPending = slices.DeleteFunc(append(s.laterPending, events...), isUnread)
		if err != nil || len(events) < sampledEvents || events[len(events)-1].Partition != p.Partition {
			return err
		}
		last = events[len(events)-1]
	}
	return nil
}

// readNotReached loads the first event that the group has not read yet or, with isSample, a sample spread evenly over
// all such events.
func (s *State) readNotReached(ctx context.Context, stream *rheo.Stream, isSample bool) error {
	if s.Group.NotReached == 0 {
		return nil
	}
	step := s.Group.NotReached
	limit := 1
	isSelected := func(*rheo.Event) bool { return true }
	if matcher, err := s.Group.Config.Filter.Matcher(); isSample && err == nil {
		limit = sampledEvents / sampledPositions
		step = max(int64(limit), (step-int64(limit))/(sampledPositions-1))
		isSelected = matcher
	}
	var offset int64
	for i := range s.Group.Partitions {
		p := &s.Group.Partitions[i]
		for ; offset < p.NotReached; offset += step {
			events, err := readLog(ctx, stream, p.Partition, p.Cursor()+offset, limit)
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
