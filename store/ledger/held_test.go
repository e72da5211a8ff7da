package ledger_test

import (
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

// Whatever the time, a wake ends the wait of a held event, and of no other.
func TestOnlyHeldEventsAreWoken(t *testing.T) {
	t.Parallel()
	const second, base = 1_000_000, 1_800_000_000_000_000
	for _, micros := range []int64{0, 1, 500_000, 999_979, 999_982, 999_983, 999_984, 999_999} {
		at := base + micros
		held, asked := ledger.DueAt(at, true), ledger.DueAt(at, false)
		if held < at || held >= at+second || asked < at || asked > at+1 {
			t.Errorf("events for %d are due at %d if held, and else at %d", at, held, asked)
		}
		l := ledger.New(0)
		l.Claim(ledger.Claim{ID: 1, Consumer: "c", Now: base - second, Expires: base, Max: 3, High: 3})
		l.Settle([]ledger.Settlement{
			{Ref: ledger.Ref{Sequence: 1, Claim: 1}, Outcome: ledger.Release, NotBefore: held},
			{Ref: ledger.Ref{Sequence: 2, Claim: 1}, Outcome: ledger.Release, NotBefore: asked},
			{Ref: ledger.Ref{Sequence: 3, Claim: 1}, Outcome: ledger.Release, NotBefore: held},
		})
		if n := l.Wake([]ledger.Range{{From: 1, To: 2}}); n != 1 {
			t.Errorf("at %d, %d events were woken, want 1", at, n)
		}
		spans := l.Claim(ledger.Claim{ID: 2, Consumer: "c", Now: base - second, Expires: base, Max: 3, High: 3}).Spans
		if want := (ledger.Span{From: 1, To: 1, Attempt: 1, WasHeld: true, WasWoken: true}); len(spans) != 1 || spans[0] != want {
			t.Errorf("at %d, the claim got %+v, want %+v", at, spans, want)
		}
	}
}
