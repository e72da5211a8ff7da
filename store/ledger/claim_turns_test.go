package ledger_test

import (
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

// Retries have the lower sequences, and new events have a share of their own. Together they must not fill the claim.
func TestGivenBackEventsComeBetweenRetriesAndNewEvents(t *testing.T) {
	t.Parallel()
	l := ledger.New(0)
	l.Claim(claim(1, 0, 84))
	for sequence := range int64(80) {
		held(t, l, nack(1, "down", 1, sequence+1))
	}
	held(t, l, release(1, 81, 82, 83, 84))
	takesTurns := func(c *ledger.Claim) { c.TakesTurns = true }
	same(t, l.Claim(claim(2, 5, 10, takesTurns)).Spans, []ledger.Span{
		{From: 1, To: 5, Attempt: 2, Reason: "down"},
		{From: 81, To: 85, Attempt: 1},
	})
}

// The redriven events and the retries each round their half of an odd number up, which must not cost the new event its slot.
func TestNewEventKeepsItsSlotBesideARedrive(t *testing.T) {
	t.Parallel()
	for id := range uint64(4) {
		l := ledger.New(90)
		l.Load([]ledger.Run{
			{From: 1, To: 80, State: ledger.Available, At: 1}, // redriven
			{From: 81, To: 85, State: ledger.Available, At: 2, Attempt: 1},
		})
		besideRedrive := func(c *ledger.Claim) { c.BesideRedrive = true }
		spans := l.Claim(claim(id, 5, 10, high(91), besideRedrive)).Spans
		same(t, spans[len(spans)-1], ledger.Span{From: 91, To: 91, Attempt: 1})
	}
}
