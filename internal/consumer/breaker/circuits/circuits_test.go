package circuits

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// However often an event is tried, woken, and meets a new process, its attempts last about as long as with its backoff.
func TestAttemptsKeepThePaceOfTheBackoff(t *testing.T) {
	tier.Ordinary(t)
	group := Group{MinRetryDelay: time.Second, MaxRetryDelay: time.Hour}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		longestDelay := time.Second << (3 + random.IntN(8))
		lifetime := time.Minute << random.IntN(12) // of a process
		e := Event{Time: start.Add(-time.Duration(random.IntN(2)) * 100 * time.Hour), Attempt: 1, WasDeferred: true}
		now := start
		for e.Attempt <= 25 && now.Sub(start) < 100*time.Hour {
			delay := time.Duration(random.Int64N(int64(longestDelay)))
			if group.CountsAttempt(&e, start.Add(now.Sub(start).Truncate(lifetime)), delay, now) {
				e.Attempt++
			}
			e.WasWoken = random.IntN(10) == 0
			now = now.Add(delay)
		}
		if took := now.Sub(start); took < 9*time.Hour || took > 17*time.Hour {
			t.Errorf("seed %d: 25 attempts have taken %v", seed, took)
		}
	}
}

func TestOutageEndsAfterTwelveHours(t *testing.T) {
	all := NewCircuits()
	call := Call{Event: Event{Attempt: 1, Time: start}}
	for i := range Threshold {
		if all.IsOutage(&call.Event, 1, start) {
			t.Fatalf("%d failures are an outage", i)
		}
		all.NoteFailure(&call, &Group{}, start)
	}
	for hours, want := range map[int]bool{0: true, 11: true, 13: false} {
		if got := all.IsOutage(&call.Event, 1, start.Add(time.Duration(hours)*time.Hour)); got != want {
			t.Errorf("after %d hours: %v", hours, got)
		}
	}
}

// Otherwise the next burst of healthy events would be deferred, and be lost in the backlog of these keys until a pass.
func TestKeysThatGoOnHangingOpenNoWiderCircuit(t *testing.T) {
	for keys := 1; keys <= 2*Threshold; keys++ {
		all := NewCircuits()
		hangAll := func(now time.Time) {
			for key := range keys {
				call := Call{Event: Event{Key: fmt.Sprint(key), Type: "order", Attempt: 1}, Took: 2 * time.Second, IsSlow: true}
				all.NoteSlow(&call, Others{Keys: true, Types: true}, now)
				all.NoteFailure(&call, &Group{}, now)
			}
		}
		healthy := Event{Key: "healthy", Type: "order", Attempt: 1}
		hangAll(start)
		all.NoteSuccess(&Call{Event: healthy}, start.Add(time.Second))
		hangAll(start.Add(time.Minute))
		state, cause := all.Find(&healthy, start.Add(time.Minute))
		if state != Closed {
			t.Fatalf("with %d keys, a healthy event waits for %v", keys, cause.Scope)
		}
	}
}

func TestHoldsNameWhatFailuresHaveInCommon(t *testing.T) {
	for want, test := range map[Field]struct{ keys, types int }{Key: {1, 1}, Type: {20, 1}, Everything: {20, 5}} {
		all := NewCircuits()
		for i := range Threshold {
			e := Event{Key: fmt.Sprint(i % test.keys), Type: fmt.Sprint(i % test.types), Attempt: 1}
			all.NoteFailure(&Call{Event: e, Reason: "down"}, &Group{}, start)
		}
		if got := all.ListHolds(start); len(got) != 1 || got[0].Field != want || got[0].Reason != "down" {
			t.Errorf("holds %+v, want one for %s", got, want)
		}
	}
}

func TestCircuitsAreBounded(t *testing.T) {
	all := NewCircuits()
	for i := range maxCircuits + 100 {
		all.NoteFailure(&Call{Event: Event{Key: fmt.Sprint(i), Attempt: 1}}, &Group{}, start)
	}
	if len(all.byScope) > maxCircuits {
		t.Errorf("%d circuits", len(all.byScope))
	}
	all.ForgetUnused(start)
	call := Call{Event: Event{Key: "new"}, IsSlow: true}
	all.NoteSuccess(&Call{}, start)
	all.NoteSlow(&call, Others{Keys: true, Types: true}, start)
	if state, _ := all.Find(&call.Event, start); state != Slow {
		t.Errorf("a slow key has the state %d", state)
	}
}
