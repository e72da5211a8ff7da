package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// This file reads what a group has stored about a set of events, for Group.StateOf and for traces. trace_state.go
// derives the events' states from those facts.

// StateOf returns the status of an event in this group. If the event has no sequence number, StateOf looks it up by key
// and ID, as [Group.Wait] does. StateOf returns [ErrNotFound] if the stream never contained the event, or no longer
// remembers its ID.
//
// An event that is scheduled for later has the state [StateScheduled]. Stores have no index for these IDs, so if an
// event is not in the log, StateOf reads the stream's scheduled events, soonest first, until it finds it. If
// ctx's deadline expires during that scan, it returns [ErrNotFound] and says so.
func (g *Group) StateOf(ctx context.Context, event Event) (EventState, error) {
	state, err := g.readState(ctx, &event)
	return state, g.wrapError("trace an event of", err)
}

func (g *Group) readState(ctx context.Context, event *Event) (EventState, error) {
	if err := cmp.Or(g.checkCall(ctx), g.stream.checkFindable(event)); err != nil {
		return EventState{}, err
	}
	state, err := g.readLoggedState(ctx, event)
	if !errors.Is(err, errNotInLog) {
		return state, err
	}
	scheduled, err := g.stream.findScheduledByID(ctx, event)
	if err != nil {
		return EventState{}, err
	}
	if scheduled != nil {
		return g.readScheduledState(ctx, scheduled)
	}
	state, err = g.readLoggedState(ctx, event) // the event may have become due since the first lookup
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
		// The database role may have access only to the log, and a caller's deadline may be too short for a long scan.
		if errors.Is(err, ErrRefused) || errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("%w: the log does not have event %q with the key %q, and the scheduled events cannot be read: %s",
				ErrNotFound, event.ID, event.Key, err.Error())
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

func (g *Group) readScheduledState(ctx context.Context, e *ScheduledEvent) (EventState, error) {
	if _, err := g.readInfo(ctx); err != nil { // the group must exist, as for any other event
		return EventState{}, err
	}
	return EventState{Group: g.name, State: StateScheduled, Until: e.At}, nil
}

func (g *Group) readLoggedState(ctx context.Context, event *Event) (EventState, error) {
	traced, err := g.stream.readTraced(ctx, event)
	if err != nil {
		return EventState{}, err
	}
	info, err := g.readInfoWithProcesses(ctx)
	if err != nil {
		return EventState{}, err
	}
	states, err := g.readStates(ctx, &info, []*TracedEvent{traced})
	if err != nil {
		return EventState{}, err
	}
	return states[0], nil
}

// readTraced reads an event by sequence number, or else by key and ID. If the event was trimmed or erased, the result
// has only its offset and the ID that the caller supplied.
func (s *Stream) readTraced(ctx context.Context, event *Event) (*TracedEvent, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return nil, err
	}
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

// readStates returns each event's state in this group. Read info after the events, so that it covers them.
func (g *Group) readStates(ctx context.Context, info *GroupInfo, events []*TracedEvent) ([]EventState, error) {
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
	return states, nil
}

// mayBePendingOrDead reports whether e may be pending or a dead letter. For any other event, info alone determines the
// state.
func mayBePendingOrDead(info *GroupInfo, e *Event) bool {
	p := &info.Partitions[e.Partition]
	return e.Sequence <= cursorOf(p) && (e.Sequence > p.Frontier || info.DeadLetters > 0)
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
