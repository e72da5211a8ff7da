package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/skipped"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// This file defines the states that Group.StateOf and traces show, reads what a group has stored about a set of events,
// and derives their states from those facts.

// EventState describes the status of an event in one group.
type EventState struct {
	Group string `json:"group"`
	State State  `json:"state"`
	// Why is a human-readable explanation of why the event is waiting or has not been reached, if the reason is known.
	Why string `json:"why,omitempty"`
	// Attempts is the number of failed attempts, and Error is the most recent error. Both are cleared when the
	// event succeeds.
	Attempts int    `json:"attempts,omitempty"`
	Error    string `json:"error,omitempty"`
	// Consumer is the process that has the event in flight. GivenUp is true after [Group.GiveUpInFlight].
	Consumer string `json:"consumer,omitempty"`
	GivenUp  bool   `json:"given_up,omitempty"`
	// Until is the time of the next attempt. It is zero if the event has no delay. For [StateScheduled], it is when
	// the event is due.
	Until time.Time `json:"until,omitzero"`
	// At is when the event became a dead letter. For [StateHandledOrDiscarded], it is the time of the group's last
	// discard.
	At time.Time `json:"at,omitzero"`
	// Job is the status of the event's job, such as "succeeded" or "cancelled", and JobID is its ID. Both are empty
	// unless the group has a [JobTable] with a row for the event.
	Job   string `json:"job,omitempty"`
	JobID string `json:"job_id,omitempty"`
}

// State is the stage that an event has reached in a group.
type State string

const (
	// StateScheduled means that the event is scheduled and has not been appended yet. Only [Group.StateOf] returns it.
	StateScheduled State = "scheduled"
	// StateNotReached means that the group has not read as far as the event yet.
	StateNotReached State = "not_reached"
	// StateInFlight means that a consumer holds a lease on the event.
	StateInFlight State = "in_flight"
	// StateWaiting means that the event has not failed, but is waiting for its key, a rate limit, a delay or a
	// consumer.
	StateWaiting State = "waiting"
	// StateFailed means that the event failed and will be retried.
	StateFailed State = "failed"
	// StateDeadLetter means that the group has given up on the event.
	StateDeadLetter State = "dead_letter"
	// StateFiltered means that the group's current filter excludes the event. An earlier filter may have selected it.
	StateFiltered State = "filtered"
	// StateBeforeStart means that the event precedes the group's start position.
	StateBeforeStart State = "before_start"
	// StateErased means that the event was erased. The group may have handled it before.
	StateErased State = "erased"
	// StateHandledOrDiscarded means that the event was either handled or discarded. Rheo cannot tell which, because
	// the event lies between the first and last discarded dead letters in its partition.
	StateHandledOrDiscarded State = "handled_or_discarded"
	// StateHandledOrSkipped means that the group either handled the event, or skipped it because of a seek, an
	// earlier filter or its start position.
	StateHandledOrSkipped State = "handled_or_skipped"
	// StateFinished means that a handler has finished the event.
	StateFinished State = "finished"
)

// String returns a human-readable description of the state, without the group's name.
func (s EventState) String() string {
	text := s.describeState()
	if s.Job != "" {
		text += "; " + describeJob(s.Job)
	}
	if s.Why != "" {
		text += "; " + s.Why
	}
	if s.Error != "" {
		text += "; error: " + wording.Headline(s.Error)
	}
	return text
}

func describeJob(status string) string {
	switch status {
	case jobtable.Succeeded, jobtable.Failed:
		return "the job has " + status
	case jobtable.Cancelled:
		return "the job was cancelled"
	}
	return "the job is " + status
}

func (s EventState) describeState() string {
	const layout = "2006-01-02 15:04:05Z"
	failed := fmt.Sprintf("failed %d times", s.Attempts)
	if s.Attempts == 1 {
		failed = "failed once"
	}
	next := ""
	if wait := time.Until(s.Until).Round(time.Second); wait > 0 {
		next = ", next attempt in " + wait.String()
	}
	switch s.State {
	case StateScheduled:
		return "scheduled for " + s.Until.UTC().Format(layout)
	case StateNotReached:
		return "not reached"
	case StateInFlight:
		if s.GivenUp {
			return "given up, still in flight at " + s.Consumer
		}
		if s.Attempts > 0 {
			return "in flight at " + s.Consumer + ", " + failed
		}
		return "in flight at " + s.Consumer
	case StateWaiting:
		return "waiting" + next
	case StateFailed:
		return failed + next
	case StateDeadLetter:
		return "dead letter since " + s.At.UTC().Format(layout)
	case StateFiltered:
		return "excluded by its filter"
	case StateBeforeStart:
		return "before the group's start"
	case StateHandledOrDiscarded:
		return "handled or discarded; the last discard was at " + s.At.UTC().Format(layout)
	case StateHandledOrSkipped:
		return "handled or skipped by a seek, an earlier filter or its start"
	}
	return string(s.State)
}

// StateOf returns the status of an event in this group. If the event has no sequence number, StateOf looks it up by key
// and ID, as [Group.Wait] does. StateOf returns [ErrNotFound] if the stream never contained the event, or no longer
// remembers its ID.
//
// An event that is scheduled for later has the state [StateScheduled]. Stores have no index for these IDs, so if an
// event is not in the log, StateOf reads the stream's scheduled events, soonest first, until it finds it. If
// ctx's deadline expires during that scan, the event may still be scheduled. The error then wraps both [ErrNotFound]
// and [context.DeadlineExceeded], so check for the deadline first.
func (g *Group) StateOf(ctx context.Context, event Event) (EventState, error) {
	state, err := g.readState(ctx, &event)
	return state, g.wrapError("trace an event of", err)
}

func (g *Group) readState(ctx context.Context, event *Event) (EventState, error) {
	if err := cmp.Or(g.checkCall(ctx), g.stream.checkFindable(event)); err != nil {
		return EventState{}, err
	}
	stream, err := g.stream.readInfo(ctx, g.stream.client.store)
	if err != nil {
		return EventState{}, err
	}
	state, err := g.readLoggedState(ctx, &stream, event)
	if !errors.Is(err, errNotInLog) {
		return state, err
	}
	scheduled, err := g.stream.findScheduledByID(ctx, event)
	if err != nil {
		return EventState{}, err
	}
	if scheduled != nil {
		return g.readScheduledState(ctx, &stream, scheduled)
	}
	state, err = g.readLoggedState(ctx, &stream, event) // the event may have become due since the first lookup
	if errors.Is(err, errNotInLog) {
		err = fmt.Errorf("%w: event %q with the key %q is neither in the log nor scheduled; it may have been cancelled or removed, "+
			"or its transaction has not committed", ErrNotFound, event.ID, event.Key)
	}
	return state, err
}

// findScheduledByID returns the scheduled event with the same key and ID, or nil if there is none.
func (s *Stream) findScheduledByID(ctx context.Context, event *Event) (found *ScheduledEvent, err error) {
	if !s.client.store.canSchedule() {
		return found, nil
	}
	for page, err := range s.scheduledPages(ctx, Filter{IDs: []string{event.ID}}) {
		const unknown = "%w: the log does not have event %q with the key %q; it may be scheduled, but the scheduled events cannot be read"
		if errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf(unknown+" before the deadline: %w", ErrNotFound, event.ID, event.Key, err)
		}
		if errors.Is(err, ErrRefused) { // the database role may have access only to the log
			return nil, fmt.Errorf(unknown+": %s", ErrNotFound, event.ID, event.Key, err.Error())
		}
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(page, func(e ScheduledEvent) bool { return e.Key == event.Key }); i >= 0 {
			return &page[i], nil
		}
	}
	return found, nil
}

func (g *Group) readScheduledState(ctx context.Context, stream *StreamInfo, e *ScheduledEvent) (EventState, error) {
	if _, err := g.readInfo(ctx); err != nil { // the group must exist, as for any other event
		return EventState{}, err
	}
	states := []EventState{{Group: g.name, State: StateScheduled, Until: e.At}}
	err := g.openJobs(ctx, describeForJobs(stream)).addStatuses(ctx, []*TracedEvent{{Event: e.Event}}, states)
	return states[0], err
}

func (g *Group) readLoggedState(ctx context.Context, stream *StreamInfo, event *Event) (EventState, error) {
	traced, err := g.stream.readTraced(ctx, *stream, event)
	if err != nil {
		return EventState{}, err
	}
	info, err := g.readInfoWithProcesses(ctx)
	if err != nil {
		return EventState{}, err
	}
	states, err := g.readStates(ctx, stream, &info, []*TracedEvent{traced})
	if err != nil {
		return EventState{}, err
	}
	return states[0], nil
}

// readTraced reads an event by sequence number, or else by key and ID. If the event was trimmed or erased, the result
// has only its offset and the ID that the caller supplied.
func (s *Stream) readTraced(ctx context.Context, info StreamInfo, event *Event) (_ *TracedEvent, err error) {
	at := offset{event.Partition, event.Sequence}
	if at.sequence == 0 {
		at, err = s.findOffset(ctx, event, len(info.Last))
		if err == nil && at.partition < len(info.Last) && at.sequence > info.Last[at.partition] { // it has just been appended
			info, err = s.readInfo(ctx, s.client.store)
		}
		if err != nil {
			return nil, err
		}
	}
	if at.partition >= len(info.Last) || at.sequence > info.Last[at.partition] {
		return nil, fmt.Errorf("%w: the stream has no event %d in partition %d", ErrNotFound, at.sequence, at.partition)
	}
	return s.readTracedAt(ctx, &info, at, event.ID)
}

func (s *Stream) readTracedAt(ctx context.Context, info *StreamInfo, at offset, id string) (*TracedEvent, error) {
	stored, err := s.readAt(ctx, at)
	if err != nil {
		return nil, err
	}
	if stored != nil {
		return &TracedEvent{Event: *stored}, nil
	}
	gone := Event{ID: id, Stream: s.name, Partition: at.partition, Sequence: at.sequence}
	return &TracedEvent{Event: gone, IsErased: at.sequence >= info.First[at.partition]}, nil
}

// readStates returns each event's state in this group. Read info after the events, so that it covers them.
func (g *Group) readStates(ctx context.Context, stream *StreamInfo, info *GroupInfo, events []*TracedEvent) ([]EventState, error) {
	filter, err := info.Config.Filter.parse()
	if err != nil {
		return nil, err
	}
	var unsure []offset
	for _, e := range events {
		if e.Partition >= len(info.Partitions) {
			return nil, errGroupReplaced
		}
		if mayBePendingOrDead(info, &e.Event) {
			unsure = append(unsure, offset{e.Partition, e.Sequence})
		}
	}
	snapshot, err := g.readSnapshot(ctx, info, sortOffsets(unsure))
	if err != nil {
		return nil, err
	}
	limits, err := g.readLimitsOf(ctx, info, events)
	if err != nil {
		return nil, err
	}
	states := make([]EventState, len(events))
	for i, e := range events {
		at := offset{e.Partition, e.Sequence}
		facts := eventFacts{group: info, filter: filter, limits: limits, isFinished: snapshot.finished[at]}
		if !mayBePendingOrDead(info, &e.Event) {
			facts.isFinished = at.sequence <= info.Partitions[at.partition].Frontier
		}
		if pending, ok := snapshot.pending[at]; ok {
			facts.pending = &pending
		}
		if letter, ok := snapshot.deadLetters[at]; ok {
			facts.deadLetter = &letter
		}
		states[i] = concludeState(e, &facts)
	}
	return states, g.openJobs(ctx, describeForJobs(stream)).addStatuses(ctx, events, states)
}

// mayBePendingOrDead reports whether e may be pending or a dead letter. For any other event, info alone determines the
// state.
func mayBePendingOrDead(info *GroupInfo, e *Event) bool {
	p := &info.Partitions[e.Partition]
	return e.Sequence <= p.Cursor() && (e.Sequence > p.Frontier || info.DeadLetters > 0)
}

// readLimitsOf returns the group-wide limit and the limits on the events' keys.
func (g *Group) readLimitsOf(ctx context.Context, info *GroupInfo, events []*TracedEvent) (limits []Limit, err error) {
	if !info.HasLimits || info.Unfinished <= info.InFlight {
		return nil, nil
	}
	scopes := []rates.Scope{rates.Group}
	for _, e := range events {
		if scope := rates.Key(e.Key); e.Key != "" && !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	read, err := g.newLimitRecords(info.ID).Read(ctx, scopes...)
	if err != nil {
		return nil, err
	}
	rule := rates.Rule{Rate: store.Rate(info.Config.Rate), PerKey: store.Rate(info.Config.RatePerKey)}
	for _, scope := range scopes {
		state := read.States[scope]
		state.Key = scope.Key
		limits = appendLimit(limits, rule, scope, state, read.Now)
	}
	return limits, nil
}

// A group keeps no record of a successfully handled event. The functions below infer its state from what the group does
// keep: its progress, pending events, dead letters, filter and store.History.
//
// They do no I/O, so a rule that needs a new fact must have it read first. A new State needs a description, and a new
// reason for waiting must also be added to waitObstacle in group_wait.go and to chooseJobObstacle in jobs_wait.go.

// eventFacts is everything that a group has stored about one event.
type eventFacts struct {
	group  *GroupInfo
	filter []store.Predicate // the group's filter
	limits []Limit           // group-wide and per key, possibly including other keys

	isFinished bool                // the group has handled or skipped the event
	pending    *store.PendingEvent // nil unless the event is pending
	deadLetter *DeadLetter         // nil unless the event is a dead letter
}

// concludeState returns an event's state and, if it is waiting, the reason.
func concludeState(e *TracedEvent, facts *eventFacts) EventState {
	state := chooseState(e, facts)
	state.Group = facts.group.Name
	if state.State == StateNotReached || state.State == StateWaiting || state.State == StateFailed {
		state.Why = explainWait(facts.group, facts.limits, &e.Event, &state)
	}
	return state
}

// chooseState depends on the order of its cases: records about the event itself take precedence over inferences.
func chooseState(e *TracedEvent, facts *eventFacts) EventState {
	at := offset{e.Partition, e.Sequence}
	history := &facts.group.History
	isRemoved := e.Payload == nil // trimmed or erased, so check IsErased first
	switch {
	case e.IsErased:
		return EventState{State: StateErased}
	case facts.deadLetter != nil:
		letter := facts.deadLetter
		return EventState{State: StateDeadLetter, Attempts: letter.Attempts, Error: letter.Reason, At: letter.FailedAt}
	case facts.pending != nil:
		return describePending(facts.pending)
	case facts.isFinished && at.partition < len(history.Start) && at.sequence <= history.Start[at.partition]:
		return EventState{State: StateBeforeStart}
	case !isRemoved && !meetsAll(facts.filter, &e.Event):
		return EventState{State: StateFiltered}
	case !facts.isFinished:
		return EventState{State: StateNotReached}
	case skipped.IsInSpans(history.Discarded, at.partition, at.sequence):
		return EventState{State: StateHandledOrDiscarded, At: history.DiscardedAt}
	case mayHaveSkipped(history, &e.Event), mayPrecedeStart(facts.group, &e.Event):
		return EventState{State: StateHandledOrSkipped}
	case isRemoved && (len(facts.filter) > 0 || facts.group.Partitions[at.partition].Missed > 0):
		return EventState{State: StateHandledOrSkipped, Why: "retention has removed the event"}
	}
	return EventState{State: StateFinished}
}

func describePending(p *store.PendingEvent) EventState {
	s := EventState{State: StateWaiting, Attempts: p.Attempts, Consumer: p.Consumer, GivenUp: p.GivenUp, Until: p.Until}
	s.Error, _ = lease.SplitProgress(p.LastError)
	if p.Consumer != "" {
		s.State = StateInFlight
		s.Until = time.Time{}
	} else if p.Attempts > 0 {
		s.State = StateFailed
	}
	return s
}

// mayPrecedeStart guesses from timestamps whether e lies before the start of a group that has not recorded its start
// offsets.
func mayPrecedeStart(info *GroupInfo, e *Event) bool {
	if info.History.IsComplete || info.Config.Start == Beginning || e.Timestamp.After(info.CreatedAt) {
		return false
	}
	start, isTime := info.Config.Start.parseTime()
	return !isTime || e.Timestamp.Before(start)
}

// explainWait explains why an unfinished event is not in flight, other than its own retry delay. If several reasons
// apply, it picks the one likely to last longest.
func explainWait(info *GroupInfo, limits []Limit, e *Event, s *EventState) string {
	limit := chooseLimit(limits, e)
	subject := "its key"
	if limit.Key == "" {
		subject = "the group"
	}
	hold := findHold(info, e)
	p := &info.Partitions[e.Partition]
	switch {
	case info.Paused != "":
		return "the group is paused: " + info.Paused
	case limit.Kind == LimitPause:
		return "its key is paused: " + limit.Reason
	case !info.HasConsumers && info.InFlight == 0:
		return "no consumer runs"
	case limit.Kind == LimitThrottle:
		return "a handler has throttled " + subject + " until " + limit.Until.Format("2006-01-02 15:04:05Z")
	case limit.Kind == LimitRate:
		return "the rate limit of " + subject + " is used up"
	case s.State == StateFailed:
		return ""
	case hold != nil:
		return "a circuit breaker is open, because such events " + explainHold(hold)
	case s.State == StateNotReached:
		return p.Blocked
	case !s.Until.IsZero():
		return "a consumer has given it back with a delay"
	}
	return explainTurn(info, p, e)
}

// chooseLimit returns the limit that matters most for the event, or zero.
func chooseLimit(limits []Limit, e *Event) (limit Limit) {
	for _, l := range limits {
		if (l.Key == "" || l.Key == e.Key) && (limit.Kind == "" || l.Kind != LimitRate) {
			limit = l
		}
	}
	return limit
}

// findHold returns an open circuit breaker that covers the event, or nil.
func findHold(info *GroupInfo, e *Event) *Hold {
	for i, h := range info.Holds {
		if h.Kind == HoldEverything || h.Kind == HoldKey && h.Key == e.Key || h.Kind == HoldType && h.Type == e.Type {
			return &info.Holds[i]
		}
	}
	return nil
}

// judgeTurn reports whether a due event may be behind an earlier one, and whether that is certain if the group has reached it.
func judgeTurn(info *GroupInfo, p *PartitionInfo, e *Event) (mayBeBehind, isBehind bool) {
	takesTurns := info.Config.Ordering == OrderingPartition || e.Key != "" && (info.Config.Ordering == OrderingKey || info.Config.MaxPerKey > 0)
	mayBeBehind = takesTurns && (p.Estimated || p.WaitingForKey > 0)
	return mayBeBehind, mayBeBehind && !p.Estimated && p.Ready == 0
}

func explainTurn(info *GroupInfo, p *PartitionInfo, e *Event) string {
	behind := "it is behind an earlier event of its key"
	if info.Config.Ordering == OrderingPartition {
		behind = "it is behind an earlier event of its partition"
	}
	mayBeBehind, isBehind := judgeTurn(info, p, e)
	switch {
	case !mayBeBehind:
		return "it needs a free consumer"
	case isBehind:
		return behind
	}
	return behind + ", or needs a free consumer"
}
