package lease

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo/store"
)

func TestAwaitedSettlementEndsLingering(t *testing.T) {
	t.Parallel()
	acknowledge := Decision{Outcome: store.Acknowledge}
	for name, test := range map[string]struct {
		settlement Settlement
		want       bool
	}{
		"an acknowledgement": {Settlement{Lease: &Lease{}, Decision: acknowledge}, false},
		"one with a caller":  {Settlement{Lease: &Lease{}, Decision: acknowledge, Caller: &SettleCall{}}, true},
		"one of a suspect":   {Settlement{Lease: &Lease{Token: store.Lease{Alone: true}}, Decision: acknowledge}, true},
		"a rejection":        {Settlement{Lease: &Lease{}, Decision: Decision{Outcome: store.Reject}}, true},
	} {
		s := settler{waiting: []Settlement{test.settlement}}
		if got := s.isAwaited(); got != test.want {
			t.Errorf("%s is awaited: %v", name, got)
		}
	}
}

type silentOwner struct{ Owner }

func (silentOwner) Lost(context.Context, []*Lease) {}
func (silentOwner) Removed([]*Lease, bool)         {}

func TestRedeliveryMakesTheRenewerCheckTheOtherLeases(t *testing.T) {
	t.Parallel()
	m := NewManager(&Config{Owner: silentOwner{}})
	for _, want := range []bool{false, true} {
		m.Add(t.Context(), []*Lease{leaseAt(0, 1)}, nil)
		if got := hasValue(m.renewer.now); got != want {
			t.Errorf("it renews at once: %v, want %v", got, want)
		}
	}
}
