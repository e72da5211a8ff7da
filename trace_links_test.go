package rheo_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
)

// Both streams number their events, so each ID exists twice. Some events have hundreds of effects. The trace of any
// event must have each of its causes and effects in the right place, count the siblings, and show nothing foreign.
func TestTraceFollowsItsEvent(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := growForest(newTraceShop(t), random)
		for range 10 {
			f.checkTraceOf(f.events[len(f.events)-1-random.IntN(60)])
		}
	}
}

// forest has events, and knows the cause of each by nameOf.
type forest struct {
	*traceShop
	events  []rheo.Event
	causes  map[string]string
	effects map[string]int
}

func nameOf(e rheo.Event) string { return e.Stream + "/" + e.ID }

func growForest(s *traceShop, random *rand.Rand) *forest {
	f := &forest{traceShop: s, causes: make(map[string]string), effects: make(map[string]int)}
	streams := []*rheo.Stream{s.orders, s.payments}
	lastIDs := []int{1, 1}
	addEffect := func(cause rheo.Event, stream int) {
		lastIDs[stream]++
		e := s.add(streams[stream], rheo.Event{ID: fmt.Sprint(lastIDs[stream])}.CausedBy(cause))
		f.events = append(f.events, e)
		f.causes[nameOf(e)] = nameOf(cause)
		f.effects[nameOf(cause)]++
	}
	for stream := range streams {
		first := s.add(streams[stream], rheo.Event{ID: "1"})
		for range []int{2, 600}[random.IntN(2)] {
			addEffect(first, stream)
		}
	}
	for range 60 {
		addEffect(f.events[len(f.events)-1-random.IntN(min(12, len(f.events)))], random.IntN(2))
	}
	return f
}

func (f *forest) followsFrom(name, cause string) bool {
	return name == cause || name != "" && f.followsFrom(f.causes[name], cause)
}

func (f *forest) checkTraceOf(event rheo.Event) {
	trace, err := f.client.TraceEvent(f.Context(), event, nil)
	f.check(err)
	match := nameOf(event)
	if len(trace.Events) != 1 || trace.Events[0].ID != "1" {
		f.Fatalf("the trace of %s is %s", match, listIDs(trace.Events))
	}
	others := 0
	for queue := trace.Events; len(queue) > 0; queue = append(queue[1:], queue[0].Effects...) {
		e := queue[0]
		name := nameOf(e.Event)
		for _, effect := range e.Effects {
			if f.causes[nameOf(effect.Event)] != name {
				f.Errorf("trace of %s: %s stands below %s", match, nameOf(effect.Event), name)
			}
		}
		isOwn := f.followsFrom(name, match)
		if !isOwn && !f.followsFrom(match, name) {
			others++
		} else if len(e.Effects)+e.OtherEffects != f.effects[name] || isOwn && e.OtherEffects > 0 {
			f.Errorf("trace of %s: %s has %d + %d effects, want %d", match, name, len(e.Effects), e.OtherEffects, f.effects[name])
		}
	}
	if others > 10 {
		f.Errorf("the trace of %s has %d other events", match, others)
	}
}

func TestTraceOfCausesWithoutStream(t *testing.T) {
	t.Parallel()
	s := newTraceShop(t)
	s.add(s.payments, rheo.Event{ID: "7", Key: "bob"})
	s.add(s.orders, rheo.Event{ID: "7", Key: "ann"})
	s.add(s.orders, rheo.Event{ID: "of-bob", Key: "bob"}.CausedBy(rheo.Event{ID: "7"}))
	s.add(s.orders, rheo.Event{ID: "of-ann", Key: "ann"}.CausedBy(rheo.Event{ID: "7", Stream: "renamed"}))
	s.checkTrace("of-ann", nil, "7 (of-ann)", "")
	s.checkTrace("of-bob", nil, "7 (of-bob)", "")
}

func TestTraceShowsScheduledEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		placed := s.add(s.orders, rheo.Event{ID: "placed", Key: "ann"})
		reminder := rheo.Event{ID: "reminder"}.CausedBy(placed)
		for i, e := range []rheo.Event{{ID: "timeout", Key: "ann"}, {ID: "other", Key: "bob"}, reminder, {ID: "report"}} {
			_, err := s.payments.Schedule(t.Context(), rheo.ScheduledEvent{Event: e, At: time.Now().AddDate(0, 0, i+1)})
			s.check(err)
		}
		for text, want := range map[string]string{"ann": "timeout reminder", "placed": "timeout reminder", "other": "other"} {
			trace, err := s.client.Trace(t.Context(), text, nil)
			s.check(err)
			var ids []string
			for _, e := range trace.Scheduled {
				ids = append(ids, e.ID)
			}
			if strings.Join(ids, " ") != want {
				t.Errorf("the trace of %s has the scheduled events %q, want %s", text, ids, want)
			}
		}
		s.checkTrace("ann", &rheo.TraceOptions{MaxSearched: 40}, "placed", "Not searched for scheduled events: 2 events of payments.")
		s.checkTrace("ann", &rheo.TraceOptions{Limit: 1}, "placed", "More events are scheduled. These are the next 1.")
	})
}

func TestStateShortensPanic(t *testing.T) {
	t.Parallel()
	state := rheo.EventState{State: rheo.StateFailed, Attempts: 1, Error: "handler panicked: nil\nmain.bill bill.go:4\nmain.run main.go:9"}
	if state.String() != "failed once; error: handler panicked: nil (at bill.go:4)" {
		t.Error(state)
	}
}
