package ledger_test

import (
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

// A batch names event 1 twice, and only its first item counts. Event 2 may finish only if that item finishes event 1.
func TestFollowerGoesByTheFirstOfTwoItems(t *testing.T) {
	t.Parallel()
	outcomes := []ledger.Outcome{ledger.Ack, ledger.Nack, ledger.Reject, ledger.Release}
	for _, first := range outcomes {
		for _, second := range outcomes {
			l := ledger.New(0)
			l.Claim(claim(1, 0, 2, high(2)))
			settled := l.Settle([]ledger.Settlement{
				{Ref: ledger.Ref{Sequence: 1, Claim: 1}, Outcome: first},
				{Ref: ledger.Ref{Sequence: 1, Claim: 1}, Outcome: second},
				{Ref: ledger.Ref{Sequence: 2, Claim: 1}, Outcome: ledger.Ack, After: 1},
			})
			staysOpen := first == ledger.Nack || first == ledger.Release
			if l.IsOpen(1) != staysOpen || l.IsOpen(2) != staysOpen || slices.Contains(settled.Early, 2) != staysOpen {
				t.Errorf("after %s and %s the runs are %+v, and the result is %+v", first, second, slices.Collect(l.All()), settled)
			}
		}
	}
}
