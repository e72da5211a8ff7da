package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// The page of an event and the search both show a trace: events with their causes and effects, and their state in each group.

// These limit the searches of a page. The command rheo trace goes further.
const (
	maxSearched  = 200_000
	eventTimeout = 2 * time.Second
	findTimeout  = 6 * time.Second
	// deepestEffect is the depth from which effects are no longer indented, so that a long chain fits the page.
	deepestEffect = 6
)

// traceView shows a trace.
type traceView struct {
	Events    []*tracedView
	Scheduled []rheo.ScheduledEvent
	Notes     []string
	// Command searches further. It is empty if the page has searched everything.
	Command string
}

// tracedView is one event of a trace.
type tracedView struct {
	rheo.Event
	IsErased bool
	IsHere   bool // the page is about this event
	States   []stateView
	Effects  []*tracedView
	// OtherEffects is the number of effects that are not shown.
	OtherEffects int64
	// CausedBy is the ID of its cause, if the event is too deep to stand below that.
	CausedBy string
}

// stateView is the state of an event in a group.
type stateView struct {
	rheo.EventState
	Stream string
}

// Text describes the state.
func (s stateView) Text() string {
	const longest = 300
	return shorten(formatLine(s.String()), longest)
}

// Class returns the class that gives the state its colour.
func (s stateView) Class() string {
	switch s.State {
	case rheo.StateDeadLetter:
		return "state-dead"
	case rheo.StateFailed:
		return "state-failed"
	case rheo.StateInFlight:
		return "state-flight"
	case rheo.StateFinished, rheo.StateFiltered, rheo.StateBeforeStart, rheo.StateErased:
		return "quiet"
	}
	return ""
}

func viewStates(e *rheo.TracedEvent) []stateView {
	states := make([]stateView, len(e.Groups))
	for i, state := range e.Groups {
		states[i] = stateView{EventState: state, Stream: e.Stream}
	}
	return states
}

func newTraceView(trace *rheo.Trace, text string) *traceView {
	v := &traceView{Events: viewEvents(trace.Events, 0), Scheduled: trace.Scheduled, Notes: trace.Notes}
	if len(trace.NotSearched) > 0 || trace.IsCut {
		v.Command = "rheo trace " + formatCommand(text)
	}
	return v
}

func viewEvents(events []*rheo.TracedEvent, depth int) (views []*tracedView) {
	for _, e := range events {
		v := &tracedView{Event: e.Event, IsErased: e.IsErased, IsHere: e.IsMatch, States: viewStates(e)}
		v.Payload = nil
		v.OtherEffects = int64(e.OtherEffects)
		if depth > deepestEffect {
			v.CausedBy = e.Metadata["causation_id"]
		}
		views = append(views, v)
		effects := viewEvents(e.Effects, depth+1)
		if depth < deepestEffect {
			v.Effects = effects
		} else {
			views = append(views, effects...)
		}
	}
	return views
}

// HasTree reports whether there is more than one event.
func (v *traceView) HasTree() bool {
	return len(v.Events) > 1 || len(v.Events) == 1 && len(v.Events[0].Effects) > 0
}

// eventTrace has the states of one event, and the trace around it.
type eventTrace struct {
	states []stateView
	tree   *traceView
}

// traceEvent leaves only those states in the tree that may need attention, because the page is about one event.
func (d *Dashboard) traceEvent(ctx context.Context, e *rheo.Event) (eventTrace, error) {
	key := fmt.Sprintf("trace %s %s", placeOf(e), e.Stream)
	return share(ctx, d, key, func(ctx context.Context, _ eventTrace) (eventTrace, error) {
		trace, err := d.client.TraceEvent(ctx, *e, &rheo.TraceOptions{MaxSearched: maxSearched, Timeout: eventTimeout})
		if err != nil {
			return eventTrace{}, err
		}
		found := eventTrace{tree: newTraceView(trace, e.ID)}
		found.takeStates(found.tree.Events)
		return found, nil
	})
}

func (t *eventTrace) takeStates(events []*tracedView) {
	for _, e := range events {
		states := e.States
		e.States = nil
		for _, s := range states {
			if e.IsHere {
				t.states = append(t.states, s)
			} else if s.Class() != "quiet" {
				e.States = append(e.States, s)
			}
		}
		t.takeStates(e.Effects)
	}
}

// traceText returns the trace of an ID, a key or a correlation ID.
func (d *Dashboard) traceText(ctx context.Context, text string) (*traceView, error) {
	return share(ctx, d, "find "+text, func(ctx context.Context, _ *traceView) (*traceView, error) {
		trace, err := d.client.Trace(ctx, text, &rheo.TraceOptions{MaxSearched: maxSearched, Timeout: findTimeout})
		if err != nil {
			return nil, err
		}
		return newTraceView(trace, text), nil
	})
}

// findState returns what a group has done with the event at a place.
func (d *Dashboard) findState(ctx context.Context, id groupID, at place) (rheo.EventState, error) {
	key := fmt.Sprintf("state %s %s\n%s", at, id.Stream, id.Group)
	return share(ctx, d, key, func(ctx context.Context, _ rheo.EventState) (rheo.EventState, error) {
		return d.group(id).StateOf(ctx, at.event())
	})
}
