package rheo

import (
	"slices"
	"sync"
	"testing"

	"github.com/rheo-go/rheo/observe"
)

func leaseAt(partition int, sequence int64) *heldLease {
	return &heldLease{event: observe.Event{Partition: partition, Sequence: sequence}}
}

func TestLeaseSet(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newLeaseSet(5, freed)
	a, b := leaseAt(0, 1), leaseAt(1, 1)
	if replaced := s.add([]*heldLease{a, b}); replaced != nil {
		t.Errorf("replaced %v", replaced)
	}
	if s.len() != 2 || s.countFree() != 3 || received(freed) {
		t.Errorf("%d leases, %d free", s.len(), s.countFree())
	}
	all := s.list()
	if len(all) != 2 || !slices.Contains(all, a) || !slices.Contains(all, b) {
		t.Errorf("all: %v", all)
	}
	s.remove([]*heldLease{a})
	s.remove([]*heldLease{b, leaseAt(7, 7)})
	if s.len() != 0 || !received(freed) || received(freed) {
		t.Error("freed must receive one value")
	}
}

// If an event comes again, its new lease replaces the old one. To remove the old one does not remove the new one.
func TestLeaseSetReplaces(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newLeaseSet(5, freed)
	older, newer := leaseAt(0, 1), leaseAt(0, 1)
	s.add([]*heldLease{older})
	if replaced := s.add([]*heldLease{newer, leaseAt(0, 2)}); !slices.Equal(replaced, []*heldLease{older}) {
		t.Errorf("replaced %v", replaced)
	}
	s.remove([]*heldLease{older})
	if s.len() != 2 || !slices.Contains(s.list(), newer) {
		t.Errorf("leases: %v", s.list())
	}
}

// Whoever looks at free before each wait notices every removal.
func TestLeaseSetSignals(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newLeaseSet(1, freed)
	var others sync.WaitGroup
	for n := range int64(2000) {
		for s.countFree() == 0 {
			<-freed
		}
		lease := []*heldLease{leaseAt(0, n)}
		s.add(lease)
		others.Go(func() { s.remove(lease) })
	}
	others.Wait()
	if s.len() != 0 {
		t.Errorf("%d leases left", s.len())
	}
}

// The state of a lease only moves forward.
func TestLeaseStates(t *testing.T) {
	t.Parallel()
	steps := map[string]func(*heldLease) bool{
		"begin":    func(l *heldLease) bool { return l.beginWork(nil) },
		"giveBack": (*heldLease).giveBack,
		"decide":   (*heldLease).decideOutcome,
		"takeAway": func(l *heldLease) bool { return l.takeAway(errTaken) },
		"remove":   (*heldLease).remove,
	}
	for _, test := range []struct {
		state   leaseState
		allowed []string
	}{
		{queued, []string{"begin", "decide", "giveBack", "remove", "takeAway"}},
		{working, []string{"decide", "remove", "takeAway"}},
		{decided, []string{"remove"}},
		{gone, nil},
	} {
		var allowed []string
		for name, step := range steps {
			if step(&heldLease{state: test.state}) {
				allowed = append(allowed, name)
			}
		}
		slices.Sort(allowed)
		if !slices.Equal(allowed, test.allowed) {
			t.Errorf("state %d allows %v, want %v", test.state, allowed, test.allowed)
		}
	}
}
