package dashboard

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// The event page and the search page both show a trace: events with their causes, their effects and their state in each
// group.

// These limits keep pages fast. "rheo trace" searches further.
const (
	maxSearched  = 200_000
	eventTimeout = 2 * time.Second
	findTimeout  = 6 * time.Second
	// deepestEffect is the depth at which we stop indenting effects, so that a long chain fits on the page.
	deepestEffect = 6
)

type traceView struct {
	Events    []*tracedView
	Scheduled []scheduledView
	Notes     []string
	// Command suggests a more thorough search. It is empty if no search would find more.
	Command string
}

type tracedView struct {
	rheo.Event
	IsErased bool
	IsHere   bool // the page is about this event
	States   []stateView
	Effects  []*tracedView
	// OtherEffects is the number of effects that are not shown.
	OtherEffects int64
	// CausedBy is the ID of the event's cause. It is set only beyond deepestEffect, where indentation no longer shows
	// the cause.
	CausedBy string
}

type scheduledView struct {
	rheo.ScheduledEvent
	Job jobLink // zero if the event has no job
}

type stateView struct {
	rheo.EventState
	Stream string
}

// Text is like String, but with local times, as on the rest of the page. It leaves the times in users' texts alone.
func (s stateView) Text() string {
	const (
		longest     = 300
		localLayout = time.DateTime
		utcLayout   = time.DateTime + "Z"
	)
	cause, end, _ := strings.Cut(s.Why, " until ")
	until, err := time.Parse(utcLayout, end)
	if err == nil && strings.HasPrefix(cause, "a handler has throttled") {
		s.Why = cause + " until " + until.Local().Format(localLayout)
	}
	text := s.String()
	if !s.At.IsZero() {
		text = strings.Replace(text, s.At.UTC().Format(utcLayout), s.At.Local().Format(localLayout), 1)
	}
	return shorten(formatLine(text), longest)
}

// Class returns the state's CSS class.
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

func (v *view) newTraceView(ctx context.Context, trace *rheo.Trace, text string) *traceView {
	t := &traceView{Events: viewEvents(trace.Events, 0), Notes: trace.Notes}
	var err error
	t.Scheduled, err = v.viewScheduled(ctx, trace.Scheduled)
	if err != nil {
		t.Notes = append(t.Notes, describeUnreadJobs(err))
	}
	// The command has the same limits on a trace's size and depth as the page, so it can't help with those.
	var flags []string
	if wording.HasMoreWithKey(trace.Notes) {
		flags = append(flags, "--limit", "500")
	}
	if len(trace.NotSearched) > 0 {
		flags = append(flags, "--max-searched", "1000000000")
	}
	if len(flags) > 0 && text != "" {
		t.Command = v.Command("trace", []string{text}, flags...)
	}
	return t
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

func (v *traceView) HasTree() bool {
	return len(v.Events) > 1 || len(v.Events) == 1 && len(v.Events[0].Effects) > 0
}

type eventTrace struct {
	states []stateView
	tree   *traceView
}

// traceEvent returns e's state in every group, and the trace around e. For the other events in the trace, it keeps only
// the states that may need attention or that have a job.
func (v *view) traceEvent(ctx context.Context, e *rheo.Event) (eventTrace, error) {
	key := fmt.Sprintf("trace %s %s", positionOf(e), e.Stream)
	return share(ctx, v.Dashboard, key, func(ctx context.Context, _ eventTrace) (eventTrace, error) {
		trace, err := v.client.TraceEvent(ctx, *e, &rheo.TraceOptions{MaxSearched: maxSearched, Timeout: eventTimeout})
		if err != nil {
			return eventTrace{}, err
		}
		found := eventTrace{tree: v.newTraceView(ctx, trace, e.ID)}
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
			} else if s.Class() != "quiet" || s.JobID != "" {
				e.States = append(e.States, s)
			}
		}
		t.takeStates(e.Effects)
	}
}

func (v *view) traceText(ctx context.Context, text string) (*traceView, error) {
	return share(ctx, v.Dashboard, "find "+text, func(ctx context.Context, _ *traceView) (*traceView, error) {
		trace, err := v.client.Trace(ctx, text, &rheo.TraceOptions{MaxSearched: maxSearched, Timeout: findTimeout})
		if err != nil {
			return nil, err
		}
		return v.newTraceView(ctx, trace, text), nil
	})
}

func (d *Dashboard) findState(ctx context.Context, id groupID, at position) (rheo.EventState, error) {
	key := fmt.Sprintf("state %s %s\n%s", at, id.Stream, id.Group)
	return share(ctx, d, key, func(ctx context.Context, _ rheo.EventState) (rheo.EventState, error) {
		return d.group(id).StateOf(ctx, at.event())
	})
}
