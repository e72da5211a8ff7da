package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

// traceShop has the streams orders and payments, each with one partition.
type traceShop struct {
	*testing.T
	store            *memstore.Store
	client           *rheo.Client
	orders, payments *rheo.Stream
}

func newTraceShop(t *testing.T) *traceShop {
	t.Helper()
	s := &traceShop{T: t, store: memstore.New(nil)}
	s.client = rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	var err error
	s.orders, err = s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 1})
	s.check(err)
	s.payments, err = s.client.EnsureStream(t.Context(), "payments", &rheo.StreamConfig{Partitions: 1})
	s.check(err)
	return s
}

func (s *traceShop) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *traceShop) add(stream *rheo.Stream, e rheo.Event) rheo.Event {
	s.Helper()
	stored, err := stream.Append(s.Context(), e)
	s.check(err)
	return stored[0]
}

// fill appends so many times 10,000 unrelated events.
func (s *traceShop) fill(stream *rheo.Stream, times int) {
	s.Helper()
	for range times {
		_, err := stream.Append(s.Context(), make([]rheo.Event, 10_000)...)
		s.check(err)
	}
}

func listIDs(events []*rheo.TracedEvent) string {
	var ids []string
	for _, e := range events {
		ids = append(ids, e.ID)
		if len(e.Effects) > 0 {
			ids = append(ids, "("+listIDs(e.Effects)+")")
		}
	}
	return strings.Join(ids, " ")
}

func (s *traceShop) checkTrace(text string, options *rheo.TraceOptions, wantIDs, wantNotes string) {
	s.Helper()
	trace, err := s.client.Trace(s.Context(), text, options)
	s.check(err)
	if ids, notes := listIDs(trace.Events), strings.Join(trace.Notes, " "); ids != wantIDs || notes != wantNotes {
		s.Errorf("the trace of %s has %q and the notes %q, want %q and %q", text, ids, notes, wantIDs, wantNotes)
	}
}

func TestTraceSaysWhatItHasNotSearched(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		s.fill(s.payments, 3)
		time.Sleep(time.Hour)
		placed := s.add(s.orders, rheo.Event{ID: "placed", Key: "ann"})
		s.add(s.payments, rheo.Event{ID: "charged"}.CausedBy(placed))
		time.Sleep(time.Hour)
		s.fill(s.orders, 3)
		s.fill(s.payments, 3)
		s.add(s.payments, rheo.Event{ID: "refunded"}.CausedBy(placed))

		s.checkTrace("ann", nil, "placed (charged refunded)", "")
		s.checkTrace("ann", &rheo.TraceOptions{MaxSearched: 25_000, Streams: []string{"orders"}}, "",
			"Not searched for the key: 5,001 events of orders. Not searched for effects: 5,001 events of orders.")
		// The search for effects begins at the time of the cause, and leaves out the payments before it.
		s.checkTrace("placed", &rheo.TraceOptions{MaxSearched: 30_000}, "placed (charged)",
			"Not searched for the key: 60,003 events of orders, payments. Not searched for effects: 30,003 events of orders, payments.")

		var reports [][2]int64
		ctx := rheo.WithSearchProgress(t.Context(), func(searched, total int64) { reports = append(reports, [2]int64{searched, total}) })
		_, err := s.client.Trace(ctx, "ann", nil)
		s.check(err)
		for i := 1; i < len(reports); i++ {
			if step := reports[i][0] - reports[i-1][0]; step <= 0 || step > 20_000 || reports[i][0] > reports[i][1] {
				t.Fatalf("the progress is %v", reports)
			}
		}
		if len(reports) < 10 {
			t.Errorf("the progress is %v", reports)
		}

		slow := rheo.WithSearchProgress(t.Context(), func(int64, int64) { time.Sleep(time.Second) })
		trace, err := s.client.Trace(slow, "placed", &rheo.TraceOptions{Timeout: 3 * time.Second})
		s.check(err)
		if len(trace.Events) != 1 || len(trace.NotSearched) == 0 {
			t.Errorf("after its timeout, the trace has %q and leaves out %v", listIDs(trace.Events), trace.NotSearched)
		}
	})
}

func TestTraceOfUnusualChains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		causedBy := func(id string) map[string]string { return map[string]string{"causation_id": id} }
		s.add(s.orders, rheo.Event{ID: "hen", Metadata: causedBy("egg")})
		s.add(s.orders, rheo.Event{ID: "egg", Metadata: causedBy("hen")})
		s.checkTrace("hen", nil, "egg (hen)", "")

		s.add(s.payments, rheo.Event{ID: "4711", Key: "card"}.CausedBy(s.add(s.orders, rheo.Event{ID: "4711"})))
		s.checkTrace("card", nil, "4711 (4711)", "")

		s.add(s.orders, rheo.Event{ID: "orphan", Metadata: causedBy("lost")})
		s.checkTrace("orphan", nil, "orphan", `Causes that were not found: "lost".`)

		for i := range 4 {
			s.add(s.orders, rheo.Event{ID: fmt.Sprint("bob-", i), Key: "bob"})
		}
		s.checkTrace("bob", &rheo.TraceOptions{Limit: 2}, "bob-2 bob-3", "More events have this key. These are the latest 2.")

		last := s.add(s.orders, rheo.Event{ID: "tick"})
		for range 600 {
			time.Sleep(time.Second)
			last = s.add(s.orders, rheo.Event{}.CausedBy(last))
		}
		trace, err := s.client.TraceEvent(t.Context(), last, nil)
		s.check(err)
		if ids := listIDs(trace.Events); !trace.IsCut || !strings.HasPrefix(ids, "tick ") || !strings.Contains(ids, last.ID) {
			t.Errorf("the trace of a long chain lacks its ends, or does not say that it is cut: %v", trace.Notes)
		}
	})
}

func TestTraceRefusesBadInput(t *testing.T) {
	t.Parallel()
	s := newTraceShop(t)
	for text, options := range map[string]*rheo.TraceOptions{
		"": nil, "a\x00": nil, strings.Repeat("k", 2000): nil, "limit": {Limit: -1}, "searched": {MaxSearched: -1}, "timeout": {Timeout: -1},
	} {
		if _, err := s.client.Trace(t.Context(), text, options); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("Trace(%.10q, %v) = %v", text, options, err)
		}
	}
	if _, err := s.client.Trace(t.Context(), "x", &rheo.TraceOptions{Streams: []string{"missing"}}); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("the trace in a missing stream: %v", err)
	}
}

func TestStateSaysWhyAnEventWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		ctx := t.Context()
		group, err := s.orders.EnsureGroup(ctx, "tax", &rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: time.Hour})
		s.check(err)
		check := func(id, key, want string) {
			t.Helper()
			state, err := group.StateOf(ctx, rheo.Event{ID: id, Key: key})
			s.check(err)
			if !strings.HasPrefix(state.String(), want) {
				t.Errorf("%s: %v, want %s", id, state, want)
			}
		}
		for _, id := range []string{"fails", "behind"} {
			s.add(s.orders, rheo.Event{ID: id, Key: "ann"})
		}
		for _, key := range []string{"paused", "throttled", "released"} {
			s.add(s.orders, rheo.Event{ID: key, Key: key})
		}
		check("fails", "ann", "not reached; no consumer runs")
		s.check(group.PauseKey(ctx, "paused", "has not paid", time.Time{}))
		results := map[string]error{"fails": errors.New("no VAT ID"), "throttled": rheo.Throttle(time.Hour), "released": rheo.Release(time.Hour)}
		running, stop := context.WithCancel(ctx)
		defer stop()
		consumer := rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error { return results[d.ID] }, nil)
		go func() { _ = consumer.Run(running) }()
		time.Sleep(time.Minute)
		check("fails", "ann", "failed once, next attempt in ")
		check("behind", "ann", "waiting; it is behind an earlier event of its key")
		for key, want := range map[string]string{
			"paused": "its key is paused: has not paid", "throttled": "a handler has throttled its key", "released": "given it back with a delay",
		} {
			state, err := group.StateOf(ctx, rheo.Event{ID: key, Key: key})
			if err != nil || state.State != rheo.StateWaiting || !strings.Contains(state.Why, want) {
				t.Errorf("%s: %v, %v", key, state, err)
			}
		}
		s.check(group.Pause(ctx, "bank is down", time.Time{}))
		check("behind", "ann", "waiting; the group is paused: bank is down")
	})
}

func TestTraceOfGroupWithoutHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newTraceShop(t)
		s.add(s.orders, rheo.Event{ID: "early", Key: "ann"})
		time.Sleep(time.Hour)
		s.check(s.store.EnsureGroup(t.Context(), "orders", "old", rheo.GroupConfig{Start: rheo.End}, []int64{1})) // as an earlier release does
		time.Sleep(time.Hour)
		s.add(s.orders, rheo.Event{ID: "late", Key: "ann"})
		s.check(s.store.Seek(t.Context(), "orders", "old", []int64{2}))
		trace, err := s.client.Trace(t.Context(), "ann", nil)
		s.check(err)
		states := []rheo.State{trace.Events[0].Groups[0].State, trace.Events[1].Groups[0].State}
		if !slices.Equal(states, []rheo.State{rheo.StateHandledOrSkipped, rheo.StateFinished}) || !strings.Contains(fmt.Sprint(trace.Notes), "For old,") {
			t.Errorf("the states are %v, and the notes %q", states, trace.Notes)
		}
	})
}

// Both streams number their events, so each ID exists twice. Some events have hundreds of effects. The trace of any
// event must have each of its causes and effects in the right place, count the siblings, and show nothing foreign.
func TestTraceFollowsItsEvent(t *testing.T) {
	tier.SlowWithRace(t)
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
