package circuits

import (
	"math/rand/v2"
	"testing"
	"time"
)

// prove notes a success in the way that the breaker does.
func (p *player) prove(e Event, took time.Duration) *player {
	p.now = p.now.Add(time.Second)
	call := Call{Event: e, Took: took}
	p.EarnAllowance(&call, p.now)
	p.NoteSuccess(&call, p.now)
	return p
}

func TestAllowanceLimitsFailures(t *testing.T) {
	old := Event{Key: "*", Type: "t", Attempt: 1, Time: start}
	with := func(change func(e *Event)) Event {
		e := old
		change(&e)
		return e
	}
	proven := func() *player { return newPlayer().play(Threshold, old, fails).prove(old, 0) }
	ended := proven()
	ended.EndIncident()
	stale := newPlayer().play(Threshold, old, fails)
	stale.now = stale.now.Add(QuietTime)
	deferred := with(func(e *Event) { e.WasDeferred = true })
	for name, test := range map[string]struct {
		calls  *player
		event  Event
		result result
		want   int // failures until such an event is held up
	}{
		"after a proof":            {proven(), old, fails, fullAllowance},
		"deferred events":          {proven(), deferred, fails, fullAllowance},
		"a retry as the proof":     {newPlayer().play(Threshold, old, fails).prove(Event{Type: "t", Attempt: 2}, 0), old, fails, fullAllowance},
		"a proof after a restart":  {newPlayer().play(Threshold, deferred, fails).prove(old, 0), deferred, fails, fullAllowance},
		"calls that hang":          {proven(), old, timesOut, slowThreshold},
		"later events":             {proven(), with(func(e *Event) { e.Time = start.Add(time.Hour) }), fails, Threshold},
		"retries":                  {proven(), Event{Key: "*", Type: "t", Attempt: 2, WasDeferred: true}, fails, Threshold},
		"one key":                  {proven(), with(func(e *Event) { e.Key = "a" }), fails, Threshold},
		"another type":             {proven().play(Threshold, deferred, fails), Event{Type: "u", Attempt: 1, WasDeferred: true}, fails, Threshold},
		"the next incident":        {ended, old, fails, Threshold},
		"no open circuit":          {newPlayer().play(Threshold-1, old, fails).prove(old, 0), old, fails, Threshold},
		"a call that began before": {newPlayer().play(Threshold, old, fails).prove(old, time.Minute), old, fails, Threshold},
		"an unused circuit":        {stale.prove(old, 0), old, fails, Threshold},
		"a circuit of timeouts":    {newPlayer().play(slowThreshold, old, timesOut).prove(old, 0), old, fails, Threshold},
	} {
		p := test.calls
		failures := 0
		for ; failures <= fullAllowance; failures++ {
			if state, _ := p.FindObstacle(&test.event, p.now); state == Open {
				break
			}
			p.play(1, test.event, test.result)
		}
		if failures != test.want {
			t.Errorf("%s: %d failures, want %d", name, failures, test.want)
		}
	}
}

// Whatever has happened before an outage, no event that is appended during it passes an open circuit.
func TestAllowanceNeverCoversEventsOfOutage(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := newPlayer()
		draw := func() Event {
			types := []string{"", "t", "u"}
			return Event{
				Key: "*", Type: types[random.IntN(len(types))], Time: p.now.Add(time.Nanosecond),
				Attempt: 1 + random.IntN(2), WasDeferred: random.IntN(2) == 0,
			}
		}
		for range 5 {
			p.play(random.IntN(2*Threshold), draw(), fails).prove(draw(), 0)
		}
		for range 200 {
			e := draw()
			state, _ := p.Find(&e, p.now)
			if obstacle, _ := p.FindObstacle(&e, p.now); obstacle != state {
				t.Fatalf("seed %d: %+v passes its circuit", seed, e)
			}
			p.play(1, e, fails)
		}
	}
}
