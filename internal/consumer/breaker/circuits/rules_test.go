package circuits

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// player reports handler calls to circuits. Each call starts when the previous one has ended.
type player struct {
	*Circuits
	group  Group
	now    time.Time
	calls  int
	others Others
}

func newPlayer() *player {
	return &player{Circuits: NewCircuits(), now: start, others: Others{Keys: true, Types: true}}
}

type result int

const (
	succeeds result = iota
	succeedsSlowly
	fails
	timesOut
	keepsRunning
)

// play notes n calls. The key "*" stands for a different key in each call.
func (p *player) play(n int, e Event, r result) *player {
	for range n {
		p.calls++
		call := Call{Event: e, Took: time.Millisecond, IsSlow: r != succeeds && r != fails, Reason: fmt.Sprint("error ", p.calls)}
		call.Attempt = max(e.Attempt, 1)
		if e.Key == "*" {
			call.Key = fmt.Sprint(p.calls)
		}
		p.now = p.now.Add(2 * call.Took)
		if r == succeeds || r == succeedsSlowly {
			p.NoteSuccess(&call, p.now)
		}
		if call.IsSlow {
			p.NoteSlow(&call, p.others, p.now)
		}
		if r == fails || r == timesOut {
			p.NoteFailure(&call, &p.group, p.now)
		}
	}
	return p
}

func (p *player) stateOf(scope Scope) State {
	if c := p.byScope[scope]; c != nil {
		return c.State
	}
	return Closed
}

var (
	keyA      = Event{Key: "a"}
	keyB      = Event{Key: "b"}
	typeT     = Event{Key: "*", Type: "t"}
	scopeOfA  = Scope{Key, "a"}
	scopeOfT  = Scope{Type, "t"}
	anyEvent  = Event{Key: "*"}
	deferred1 = Event{Key: "*", WasDeferred: true}
	deferred2 = Event{Key: "*", WasDeferred: true, Attempt: 2}
)

func TestCallsThatChangeCircuit(t *testing.T) {
	const never = 0
	retryOfA := Event{Key: "a", Attempt: 2}
	for name, test := range map[string]struct {
		before func(p *player)
		group  Group
		event  Event
		result result
		scope  Scope
		state  State
		after  int // calls
	}{
		"slow key":                 {event: keyA, result: timesOut, scope: scopeOfA, state: Slow, after: 1},
		"hanging key":              {event: keyA, result: timesOut, scope: scopeOfA, state: Open, after: 2},
		"hanging retries":          {event: retryOfA, result: timesOut, scope: scopeOfA, state: Open, after: 2},
		"failing key":              {event: keyA, result: fails, scope: scopeOfA, state: Open, after: 20},
		"deferred events of a key": {event: Event{Key: "a", WasDeferred: true}, result: fails, scope: scopeOfA, state: Open, after: 20},
		"slow type":                {event: typeT, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: 4},
		"hanging type":             {event: typeT, result: timesOut, scope: scopeOfT, state: Open, after: 4},
		"failing type":             {event: typeT, result: fails, scope: scopeOfT, state: Open, after: 20},
		"everything hangs":         {event: anyEvent, result: timesOut, scope: everything, state: Open, after: 4},
		"everything is slow":       {event: anyEvent, result: keepsRunning, scope: everything, state: Slow, after: never},
		"deferred first attempts":  {event: deferred1, result: fails, scope: untried, state: Open, after: 20},
		"deferred retries":         {event: deferred2, result: fails, scope: retried, state: Open, after: 20},

		"one slow key of a type":       {event: Event{Key: "a", Type: "t"}, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: never},
		"one hanging key of a type":    {event: Event{Key: "a", Type: "t"}, result: timesOut, scope: scopeOfT, state: Open, after: never},
		"slow deferred events of type": {event: Event{Key: "*", Type: "t", WasDeferred: true}, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: never},
		"retries of a type":            {event: Event{Key: "*", Type: "t", Attempt: 2}, result: fails, scope: scopeOfT, state: Open, after: never},
		"old failures and new events":  {event: deferred1, result: fails, scope: everything, state: Open, after: never},
		"ordinary retries":             {event: Event{Attempt: 2}, result: timesOut, scope: retried, state: Open, after: never},
		"events without a key":         {result: timesOut, scope: Scope{Field: Key}, state: Open, after: never},
		"events without a type":        {result: timesOut, scope: Scope{Field: Type}, state: Open, after: never},
		"retries and first attempts":   {event: deferred2, result: fails, scope: untried, state: Open, after: never},

		"a type's only key": {
			before: func(p *player) { p.others.Keys = false }, event: keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: never,
		},
		"a consumer's only type": {
			before: func(p *player) { p.others.Types = false }, event: typeT, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: never,
		},
		"a key, after one slow call by chance": {
			before: func(p *player) { p.play(1, keyB, succeedsSlowly).play(1, keyB, succeeds) },
			event:  keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 3,
		},
		"a key, after three slow calls by chance": {
			before: func(p *player) { p.play(3, keyB, succeedsSlowly).play(chanceMemory, keyB, succeeds) },
			event:  keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 7,
		},
		"a key, long after slow calls by chance": {
			before: func(p *player) { p.play(3, keyB, succeedsSlowly).play(2*chanceMemory, keyB, succeeds) },
			event:  keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 1,
		},
		"a key, after another has been slow for long": {
			before: func(p *player) { p.play(4, keyB, succeedsSlowly).play(1, keyB, succeeds) },
			event:  keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 1,
		},
		"a key, after another has been hanging": {
			before: func(p *player) { p.play(2, keyB, timesOut).play(1, keyB, succeeds) },
			event:  keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 1,
		},
		"a hanging key, after slow calls by chance": {
			before: func(p *player) { p.play(3, keyB, succeedsSlowly).play(1, keyB, succeeds) },
			event:  keyA, result: timesOut, scope: scopeOfA, state: Open, after: 2,
		},
		"one slow key of a type, after slow calls by chance": {
			before: func(p *player) { p.play(3, keyB, succeedsSlowly).play(1, keyB, succeeds) },
			event:  Event{Key: "a", Type: "t"}, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: never,
		},
		"retries of two events beside a backlog": {
			before: func(p *player) { p.play(2, keyA, fails) }, group: Group{HasBacklog: true},
			event: retryOfA, result: fails, scope: scopeOfA, state: Open, after: never,
		},
		"retries of three events beside a backlog": {
			before: func(p *player) { p.play(3, keyA, fails) }, group: Group{HasBacklog: true},
			event: retryOfA, result: fails, scope: scopeOfA, state: Open, after: 17,
		},
		"retries of one probed event beside a backlog": {
			before: func(p *player) {
				p.play(1, keyA, fails)
				p.play(2, Event{Key: "a", Attempt: 2, WasDeferred: true}, fails)
			},
			group: Group{HasBacklog: true}, event: retryOfA, result: fails, scope: scopeOfA, state: Open, after: never,
		},
		"retries of three probed events beside a backlog": {
			before: func(p *player) {
				for i := range int64(3) {
					p.play(1, Event{Key: "a", Sequence: 1 + i, Attempt: 2, WasDeferred: true}, fails)
				}
			},
			group: Group{HasBacklog: true}, event: retryOfA, result: fails, scope: scopeOfA, state: Open, after: 17,
		},
		"retries of three events alone": {
			before: func(p *player) { p.play(3, keyA, fails) },
			event:  retryOfA, result: fails, scope: scopeOfA, state: Open, after: never,
		},
		"two ordered partitions": {
			group: Group{OrderedPartitions: 2}, event: Event{Attempt: 2}, result: fails, scope: everything, state: Open, after: 10,
		},
		"many ordered partitions": {
			group: Group{OrderedPartitions: 50}, event: Event{Attempt: 2}, result: fails, scope: everything, state: Open, after: 20,
		},
		"a type in ordered partitions": {
			group: Group{OrderedPartitions: 2, Failed: 20}, event: Event{Type: "t", Attempt: 2, Time: start}, result: fails,
			scope: scopeOfT, state: Open, after: never,
		},
		"an outage that other processes share": {
			before: func(p *player) { p.play(20, deferred2, fails) }, group: Group{Failed: 20},
			event: Event{Attempt: 2, WasDeferred: true, Time: start}, result: fails, scope: everything, state: Open, after: 20,
		},
		"old failures beside new successes": {
			before: func(p *player) { p.play(1, anyEvent, succeeds) }, group: Group{Failed: 20},
			event: Event{Attempt: 2, Time: start}, result: fails, scope: everything, state: Open, after: never,
		},
		"a quick success restarts the count": {
			before: func(p *player) { p.play(3, typeT, timesOut).play(1, typeT, succeeds) },
			event:  typeT, result: succeedsSlowly, scope: scopeOfT, state: Slow, after: 7, // three were chance
		},
		"a slow success of a key": {
			before: func(p *player) { p.play(20, keyA, fails) }, event: keyA, result: succeedsSlowly, scope: scopeOfA, state: Slow, after: 1,
		},
		"a slow success after an outage": {
			before: func(p *player) { p.play(20, keyA, fails) }, event: keyA, result: succeedsSlowly, scope: everything, state: Closed, after: 1,
		},
		"a timeout of an open key": {
			before: func(p *player) { p.play(20, keyA, fails) }, event: keyA, result: timesOut, scope: scopeOfA, state: Slow, after: never,
		},
		"hanging keys of the deferred backlog": {
			before: func(p *player) { p.play(1, keyA, fails).play(1, deferred1, succeeds).play(3, deferred1, timesOut) },
			event:  Event{Key: "a", WasDeferred: true}, result: timesOut, scope: untried, state: Open, after: 1,
		},
		"quick failures of a key that failed before": {
			before: func(p *player) { p.play(1, keyA, fails).play(1, anyEvent, succeeds).play(19, anyEvent, fails) },
			event:  keyA, result: fails, scope: everything, state: Open, after: 1,
		},
		"timeouts of a key that has recovered before": {
			before: func(p *player) { p.play(1, keyA, fails).play(1, keyA, succeeds).play(3, anyEvent, timesOut) },
			event:  keyA, result: timesOut, scope: everything, state: Open, after: 1,
		},
	} {
		p := newPlayer()
		p.group = test.group
		if test.before != nil {
			test.before(p)
		}
		after := never
		for n := 1; n <= 50 && after == never; n++ {
			if p.play(1, test.event, test.result).stateOf(test.scope) == test.state {
				after = n
			}
		}
		if after != test.after {
			t.Errorf("%s: the circuit changes after %d calls, want %d", name, after, test.after)
		}
	}
}

// The calls that hang at the end of an outage time out after the first successes.
func TestTimeoutsFromBeforeSuccessDoNotCount(t *testing.T) {
	p := newPlayer().play(1, keyA, fails)
	p.now = p.now.Add(time.Minute)
	p.play(1, keyA, succeeds)
	p.NoteSuccess(&Call{Event: keyA, Took: time.Minute}, p.now)
	p.play(1, keyA, fails)
	for range 4 {
		p.NoteFailure(&Call{Event: Event{Key: "a", Attempt: 1}, Took: 30 * time.Second, IsSlow: true}, &p.group, p.now)
	}
	if state, cause := p.Find(&keyA, p.now); state != Closed {
		t.Errorf("the event waits for %v", cause.Scope)
	}
}

func TestWhatIsOutage(t *testing.T) {
	old := Event{Key: "a", Attempt: 1, Time: start}
	recent := Event{Key: "a", Attempt: 1, Time: start.Add(100 * time.Hour)}
	afterSuccess := func() *player { return newPlayer().play(1, anyEvent, succeeds) }
	for name, test := range map[string]struct {
		calls   *player
		event   Event
		waiting int64
		want    bool
	}{
		"everything fails":                 {afterSuccess().play(20, anyEvent, fails), old, 0, true},
		"a few failures":                   {afterSuccess().play(5, keyA, fails), recent, 19, false},
		"a few failures, many wait":        {afterSuccess().play(5, keyA, fails), recent, 20, true},
		"a later event has succeeded":      {afterSuccess().play(5, keyA, fails), old, 20, false},
		"a key fails, and others succeed":  {newPlayer().play(20, keyA, fails).play(1, anyEvent, succeeds), old, 20, false},
		"a key has failed before":          {newPlayer().play(20, keyA, fails).play(1, anyEvent, succeeds), recent, 0, false},
		"nothing has failed":               {afterSuccess(), recent, 20, false},
		"a deferred event's first attempt": {afterSuccess().play(1, deferred1, fails), Event{WasDeferred: true, Time: recent.Time}, 0, true},
	} {
		if got := test.calls.IsOutage(&test.event, test.waiting, test.calls.now); got != test.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// Deferred events last failed here a day ago, and other processes finished them.
func TestOldFailuresDoNotShortenNextOutage(t *testing.T) {
	p := newPlayer().play(5, deferred2, fails)
	p.now = p.now.Add(24 * time.Hour)
	p.play(1, anyEvent, succeeds).play(20, anyEvent, fails).play(1, deferred2, fails)
	if !p.IsOutage(&Event{WasDeferred: true, Attempt: 2, Time: p.now}, 100, p.now) {
		t.Error("the event loses its last attempt")
	}
}

func TestWhichAttemptsCount(t *testing.T) {
	group := Group{MinRetryDelay: 4 * time.Minute, MaxRetryDelay: time.Hour} // the second attempt is due after 3 minutes
	for name, test := range map[string]struct {
		age, failingFor, delay time.Duration
		wasWoken, want         bool
	}{
		"too young":                 {2 * time.Minute, time.Hour, 0, false, false},
		"old enough":                {3 * time.Minute, time.Hour, 0, false, true},
		"a timestamp in the future": {-time.Hour, time.Hour, 0, false, true},
		"just after a restart":      {time.Hour, 0, 0, false, false},
		"with a long delay":         {time.Hour, 0, time.Hour, false, true},
		"that may be cut short":     {time.Hour, 0, time.Hour, true, false},
	} {
		e := Event{Attempt: 2, Time: start.Add(-test.age), WasDeferred: true, WasWoken: test.wasWoken}
		if got := group.CountsAttempt(&e, start.Add(-test.failingFor), test.delay, start); got != test.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestEachCircuitHasEarlyProbe(t *testing.T) {
	for field, soon := range map[Field]time.Duration{Key: time.Minute, Type: 10 * time.Second} {
		c := Circuit{Scope: Scope{Field: field}}
		wokenAt := start.Add(soon + time.Second)
		got := fmt.Sprint(
			c.PlanProbe(time.Hour, time.Time{}, start),
			c.PlanProbe(time.Hour, start, start.Add(soon/2)), // a probe is already planned
			c.PlanProbe(time.Hour, start, start.Add(soon)),   // its delay has expired
			c.PlanProbe(time.Second, wokenAt, wokenAt),
			c.PlanProbe(time.Hour, wokenAt, wokenAt.Add(time.Second)),
		)
		if want := fmt.Sprint(soon, time.Hour, soon, time.Second, soon); got != want {
			t.Errorf("delays for a %s: %s, want %s", field, got, want)
		}
	}
}

func TestListOfHolds(t *testing.T) {
	p := newPlayer()
	expectHolds := func(want string) {
		t.Helper()
		var got strings.Builder
		for _, h := range p.ListHolds(p.now) {
			fmt.Fprintf(&got, "%s %s: %s; ", h.Field, h.Value, h.Reason)
		}
		if got.String() != want {
			t.Errorf("holds %q, want %q", got.String(), want)
		}
	}
	p.play(20, deferred2, fails).play(21, deferred1, fails)
	expectHolds("earlier retried: error 20; ")

	p.play(1, Event{Key: "slow"}, succeedsSlowly).play(1, Event{Key: "only slow"}, succeedsSlowly)
	p.byScope[Scope{Key, "slow"}].NoteDeferredAgain(p.now)
	p.byScope[Scope{Key, "only slow"}].NoteDeferredAgain(start)
	p.play(20, Event{Key: "z"}, fails).play(20, keyA, fails).play(1, anyEvent, succeeds).play(20, typeT, fails)
	expectHolds("type t: error 104; key z: error 63; key a: error 83; key slow: " + SlowReason + "; ")

	p.play(1, typeT, succeeds).play(1, keyA, timesOut)
	p.byScope[scopeOfT].NoteDeferredAgain(p.now) // its circuit has closed since
	expectHolds("key z: error 63; key a: error 83; key slow: " + SlowReason + "; ")

	p.now = p.now.Add(QuietTime)
	expectHolds("")
}

func TestOneKeyOrTypeDoesNotHideOutage(t *testing.T) {
	for _, first := range []Event{keyA, typeT} {
		p := newPlayer().play(20, first, fails).play(1, anyEvent, fails)
		if holds := p.ListHolds(p.now); len(holds) != 2 || holds[0].Field != Everything {
			t.Errorf("holds %+v", holds)
		}
	}
}

func TestSlowCircuitKeepsItsStart(t *testing.T) {
	p := newPlayer().play(1, keyA, succeedsSlowly)
	since := p.now
	if got := p.play(1, keyA, succeedsSlowly).byScope[scopeOfA].Since; !got.Equal(since) {
		t.Errorf("slow since %v, want %v", got, since)
	}
}

func TestQuickFailuresShowThatDeferredEventsAreNotSlow(t *testing.T) {
	p := newPlayer().play(1, keyA, succeedsSlowly).play(10, deferred1, fails).play(10, deferred2, fails)
	if state, _ := p.Find(&deferred1, p.now); state != Closed {
		t.Errorf("deferred events have the state %d", state)
	}
}

func TestRunningSlowCallMakesDeferredEventsAtLeastSlow(t *testing.T) {
	p := newPlayer().play(20, deferred2, fails).play(1, keyA, keepsRunning)
	for e, want := range map[Event]State{deferred1: Slow, deferred2: Open} {
		if state, _ := p.Find(&e, p.now); state != want {
			t.Errorf("%+v has the state %d, want %d", e, state, want)
		}
	}
}

// During an outage, the circuit of a type explains every failure, so the circuit for all events looks unused.
func TestOutageIsNotForgotten(t *testing.T) {
	p := newPlayer().play(20, typeT, fails)
	p.ForgetUnused(p.now.Add(2 * keepTime))
	if p.stateOf(everything) != Open {
		t.Error("the circuit for all events was forgotten")
	}
}

func TestFullMapKeepsOpenCircuits(t *testing.T) {
	p := newPlayer().play(20, keyA, fails).play(1, Event{Key: "b"}, fails)
	p.ForgetUnused(p.now)
	if p.CountFailures("b") != 1 {
		t.Error("a closed circuit was forgotten although there was room")
	}
	p.play(maxCircuits, anyEvent, fails).ForgetUnused(p.now)
	if p.stateOf(scopeOfA) != Open || p.stateOf(everything) != Open {
		t.Error("an open circuit was forgotten")
	}
}
