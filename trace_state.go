package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// A group keeps no record of a healthy event. This file concludes what it has done with one from what it does keep: its progress, its
// pending events, its dead letters, its filter, and the few numbers of its store.History. It also has the calls that keep this history.

// EventState says what one group has done with an event.
type EventState struct {
	Group string `json:"group"`
	State State  `json:"state"`
	// Why says for people why the event waits or was not reached, if Rheo knows a reason.
	Why string `json:"why,omitempty"`
	// Attempts is the number of attempts that have failed, and Error the error of the last one. A group forgets both when the event succeeds.
	Attempts int    `json:"attempts,omitempty"`
	Error    string `json:"error,omitempty"`
	// Consumer is the process that has the event in flight. GivenUp is true after [Group.GiveUpInFlight].
	Consumer string `json:"consumer,omitempty"`
	GivenUp  bool   `json:"given_up,omitempty"`
	// Until is the time of the next attempt. It is zero if the event has no delay.
	Until time.Time `json:"until,omitzero"`
	// At is when the event became a dead letter. For [StateHandledOrDiscarded], it is the time of the group's last discard.
	At time.Time `json:"at,omitzero"`
}

// State names what a group has done with an event.
type State string

const (
	// StateNotReached means that no fetch has come to the event yet.
	StateNotReached State = "not_reached"
	// StateInFlight means that a consumer has the event.
	StateInFlight State = "in_flight"
	// StateWaiting means that the event has not failed, and waits: for its key, a rate, a delay or a consumer.
	StateWaiting State = "waiting"
	// StateFailed means that the event has failed, and will be tried again.
	StateFailed State = "failed"
	// StateDeadLetter means that the group has given up on the event.
	StateDeadLetter State = "dead_letter"
	// StateFiltered means that the present filter of the group excludes the event. An earlier filter may have selected it.
	StateFiltered State = "filtered"
	// StateBeforeStart means that the group has begun after the event.
	StateBeforeStart State = "before_start"
	// StateErased means that the event was erased. The group may have handled it before.
	StateErased State = "erased"
	// StateHandledOrDiscarded means that the event lies between the first and the last dead letter of its partition that somebody has discarded.
	StateHandledOrDiscarded State = "handled_or_discarded"
	// StateHandledOrSkipped means that the group may have passed the event without a handler: by a seek, an earlier filter, or its start.
	StateHandledOrSkipped State = "handled_or_skipped"
	// StateFinished means that a handler has finished the event. The group does not know of a discard or a seek by an earlier release of Rheo.
	StateFinished State = "finished"
)

// String describes the state for people, without the name of the group.
func (s EventState) String() string {
	text := s.describeState()
	if s.Why != "" {
		text += "; " + s.Why
	}
	if s.Error != "" {
		text += "; error: " + wording.Headline(s.Error)
	}
	return text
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

// StateOf says what the group has done with an event. Like [Group.Wait], it finds an event without a sequence by its key and its ID. It
// returns [ErrNotFound] if the stream has never had the event, or no longer knows its ID.
func (g *Group) StateOf(ctx context.Context, event Event) (EventState, error) {
	state, err := g.readState(ctx, &event)
	return state, g.wrapError("trace an event of", err)
}

func (g *Group) readState(ctx context.Context, event *Event) (EventState, error) {
	if err := cmp.Or(g.checkCall(ctx), g.checkAwaited(event)); err != nil {
		return EventState{}, err
	}
	traced, err := g.stream.readTraced(ctx, event)
	if err != nil {
		return EventState{}, err
	}
	info, err := g.readInfoWithProcesses(ctx)
	if err != nil {
		return EventState{}, err
	}
	if err := g.addStates(ctx, &info, []*TracedEvent{traced}); err != nil {
		return EventState{}, err
	}
	return traced.Groups[0], nil
}

// readTraced reads an event that has a sequence, or else a key and an ID. If the log no longer has it, the result has only its place.
func (s *Stream) readTraced(ctx context.Context, event *Event) (*TracedEvent, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return nil, err
	}
	at := place{event.Partition, event.Sequence}
	if at.sequence == 0 {
		at, err = s.findPlace(ctx, event, len(info.Last))
		if err != nil {
			return nil, err
		}
	}
	if at.partition >= len(info.Last) || at.sequence > info.Last[at.partition] {
		return nil, fmt.Errorf("%w: the stream has no event %d in partition %d", ErrNotFound, at.sequence, at.partition)
	}
	stored, err := s.readAt(ctx, at)
	if err != nil {
		return nil, err
	}
	if stored != nil {
		return &TracedEvent{Event: *stored}, nil
	}
	gone := Event{ID: event.ID, Stream: s.name, Partition: at.partition, Sequence: at.sequence}
	return &TracedEvent{Event: gone, IsErased: at.sequence >= info.First[at.partition]}, nil
}

func (s *Stream) findPlace(ctx context.Context, event *Event, partitions int) (place, error) {
	wanted := eventID{partitionOf(cmp.Or(event.Key, event.ID), partitions), event.ID}
	events, err := s.readByIDOrKept(ctx, []eventID{wanted})
	if err != nil {
		return place{}, err
	}
	for _, e := range slices.Backward(events) {
		if idOf(&e) == wanted && e.Sequence > 0 {
			return place{wanted.partition, e.Sequence}, nil
		}
	}
	awaited := awaitedEvent{place: place{partition: wanted.partition}, id: event.ID, key: event.Key}
	err = s.searchLogFor(ctx, []*awaitedEvent{&awaited})
	return awaited.place, err
}

// readAt returns nil if the event was erased, or removed and no group needs it.
func (s *Stream) readAt(ctx context.Context, at place) (*Event, error) {
	events, err := s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: at.partition, After: at.sequence - 1, Limit: 1})
	if err != nil || len(events) == 0 || events[0].Sequence != at.sequence {
		return nil, err
	}
	return &events[0], nil
}

// addStates adds the state in this group to each of the events. Info must be newer than the events.
func (g *Group) addStates(ctx context.Context, info *GroupInfo, events []*TracedEvent) error {
	filter, err := info.Config.Filter.parse()
	if err != nil {
		return err
	}
	look := &groupLook{groupProgress: groupProgress{info: *info}}
	var unsure []place // for the others, info says all
	for _, e := range events {
		if e.Partition >= len(info.Partitions) {
			return errGroupReplaced
		}
		p := &info.Partitions[e.Partition]
		if e.Sequence <= cursorOf(p) && (e.Sequence > p.Frontier || info.DeadLetters > 0) {
			unsure = append(unsure, place{e.Partition, e.Sequence})
		}
	}
	if len(unsure) > 0 {
		look, err = g.readLook(ctx, info, sortPlaces(unsure))
		if err != nil {
			return err
		}
	}
	limits, err := g.readLimitsOf(ctx, info, events)
	if err != nil {
		return err
	}
	for _, e := range events {
		at := place{e.Partition, e.Sequence}
		isPassed := look.finished[at] || !slices.Contains(unsure, at) && at.sequence <= info.Partitions[at.partition].Frontier
		state := look.describeEvent(e, filter, isPassed)
		state.Group = g.name
		if state.State == StateNotReached || state.State == StateWaiting || state.State == StateFailed {
			state.Why = explainWait(info, limits, &e.Event, &state)
		}
		e.Groups = append(e.Groups, state)
	}
	return nil
}

func (look *groupLook) describeEvent(e *TracedEvent, filter []store.Predicate, isPassed bool) EventState {
	at := place{e.Partition, e.Sequence}
	letter, isDead := look.deadLetters[at]
	pending, isPending := look.pending[at]
	history := &look.info.History
	isRemoved := e.Payload == nil
	switch {
	case e.IsErased:
		return EventState{State: StateErased}
	case isDead:
		return EventState{State: StateDeadLetter, Attempts: letter.Attempts, Error: letter.Reason, At: letter.FailedAt}
	case isPending:
		return describePending(&pending)
	case isPassed && at.partition < len(history.Start) && at.sequence <= history.Start[at.partition]:
		return EventState{State: StateBeforeStart}
	case !isRemoved && !meetsAll(filter, &e.Event):
		return EventState{State: StateFiltered}
	case !isPassed:
		return EventState{State: StateNotReached}
	case isInSpans(history.Discarded, at):
		return EventState{State: StateHandledOrDiscarded, At: history.DiscardedAt}
	case isInSpans(history.Skipped, at), mayPrecedeStart(&look.info, &e.Event):
		return EventState{State: StateHandledOrSkipped}
	case isRemoved && (len(filter) > 0 || look.info.Partitions[at.partition].Missed > 0):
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

func isInSpans(spans map[int]store.Span, at place) bool {
	span := spans[at.partition]
	return span.First <= at.sequence && at.sequence <= span.Last
}

// mayPrecedeStart is for a group that has not stored its start. It judges by times.
func mayPrecedeStart(info *GroupInfo, e *Event) bool {
	if info.History.IsComplete || info.Config.Start == Beginning || e.Timestamp.After(info.CreatedAt) {
		return false
	}
	start, isTime := info.Config.Start.parseTime()
	return !isTime || e.Timestamp.Before(start)
}

// readLimitsOf returns the limits of the whole group, and of the keys of the events.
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

// explainWait returns why an unfinished event is not in flight, apart from its own delay. Of several reasons, it names the one that lasts.
func explainWait(info *GroupInfo, limits []Limit, e *Event, s *EventState) string {
	var limit Limit
	for _, l := range limits {
		if (l.Key == "" || l.Key == e.Key) && (limit.Kind == "" || l.Kind != LimitRate) {
			limit = l
		}
	}
	subject := "its key"
	if limit.Key == "" {
		subject = "the group"
	}
	hold := slices.IndexFunc(info.Holds, func(h Hold) bool {
		return h.Kind == HoldEverything || h.Kind == HoldKey && h.Key == e.Key || h.Kind == HoldType && h.Type == e.Type
	})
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
	case hold >= 0:
		return "a circuit breaker is open, because such events fail: " + info.Holds[hold].Reason
	case s.State == StateNotReached:
		return p.Blocked
	case !s.Until.IsZero():
		return "a consumer has given it back with a delay"
	}
	return explainTurn(info, p, e)
}

func explainTurn(info *GroupInfo, p *PartitionInfo, e *Event) string {
	behind := "it is behind an earlier event of its key"
	if info.Config.Ordering == OrderingPartition {
		behind = "it is behind an earlier event of its partition"
	}
	mayBeBehind := info.Config.Ordering == OrderingPartition || e.Key != "" && (info.Config.Ordering == OrderingKey || info.Config.MaxPerKey > 0)
	switch {
	case !mayBeBehind || !p.Estimated && p.WaitingForKey == 0:
		return "it needs a free consumer"
	case !p.Estimated && p.Ready == 0:
		return behind
	}
	return behind + ", or needs a free consumer"
}

// The history may name too many events, but never too few. So a call notes what it will pass before it does so, and what it has opened
// again afterwards.

// changeHistory does nothing if the store keeps no history.
func (g *Group) changeHistory(ctx context.Context, change store.HistoryChange) error {
	return g.stream.client.store.ChangeHistory(ctx, g.stream.name, g.name, change)
}

// noteRepair is called before each step of a repair.
func (g *Group) noteRepair(ctx context.Context, action store.RepairAction, ranges map[int][]store.Range) error {
	spans := make(map[int]store.Span, len(ranges))
	for partition, list := range ranges {
		spans[partition] = store.Span{First: list[0].From, Last: list[len(list)-1].To}
	}
	switch action {
	case store.Discard:
		return g.changeHistory(ctx, store.HistoryChange{Discarded: spans, DiscardedAt: storedTime(time.Now())})
	case store.Replay:
		return g.changeHistory(ctx, store.HistoryChange{Replayed: spans})
	}
	return nil
}

// seekAndNote moves the group, and notes the events that it skips. A seek also repairs a group whose progress cannot be read.
func (g *Group) seekAndNote(ctx context.Context, after []int64) error {
	info, err := g.readInfo(ctx)
	if err != nil && !errors.Is(err, ErrRefused) {
		return err
	}
	skipped := make(map[int]store.Span)
	for partition, last := range after {
		span := store.Span{First: 1, Last: last}
		if partition < len(info.Partitions) {
			span.First = info.Partitions[partition].Frontier + 1
		}
		if span.First <= span.Last {
			skipped[partition] = span
		}
	}
	if len(skipped) > 0 {
		if err := g.changeHistory(ctx, store.HistoryChange{Skipped: skipped}); err != nil {
			return err
		}
	}
	if err := g.stream.client.store.Seek(ctx, g.stream.name, g.name, after); err != nil {
		return markAmbiguous(err, len(skipped) > 0)
	}
	return markAmbiguous(g.changeHistory(ctx, store.HistoryChange{RestartedAfter: after}), true)
}

// noteFilterChange notes the events that the group has passed, if its new filter selects some that the old one did not.
func (g *Group) noteFilterChange(ctx context.Context, before, after *Filter) error {
	if reflect.DeepEqual(before, after) || before.covers(after) {
		return nil
	}
	info, err := g.readInfo(ctx)
	skipped := make(map[int]store.Span)
	for partition := range info.Partitions {
		if cursor := cursorOf(&info.Partitions[partition]); cursor > 0 {
			skipped[partition] = store.Span{First: 1, Last: cursor}
		}
	}
	if len(skipped) > 0 {
		err = g.changeHistory(ctx, store.HistoryChange{Skipped: skipped})
	}
	return markAmbiguous(err, true)
}
