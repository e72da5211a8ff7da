package lease

import (
	"slices"
	"sync"
	"testing"

	"github.com/rheo-go/rheo/observe"
)

func leaseAt(partition int, sequence int64) *Lease {
	return &Lease{Event: observe.Event{Partition: partition, Sequence: sequence}}
}

func TestLeaseSet(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newSet(5, freed)
	a, b := leaseAt(0, 1), leaseAt(1, 1)
	if replaced := s.add([]*Lease{a, b}); replaced != nil {
		t.Errorf("replaced %v", replaced)
	}
	if s.Len() != 2 || s.CountFree() != 3 || hasValue(freed) {
		t.Errorf("%d leases, %d free", s.Len(), s.CountFree())
	}
	all := s.List()
	if len(all) != 2 || !slices.Contains(all, a) || !slices.Contains(all, b) {
		t.Errorf("all: %v", all)
	}
	s.remove([]*Lease{a})
	s.remove([]*Lease{b, leaseAt(7, 7)})
	if s.Len() != 0 || !hasValue(freed) || hasValue(freed) {
		t.Error("freed must receive one value")
	}
}

// If an event comes again, its new lease replaces the old one. To remove the old one does not remove the new one.
func TestLeaseSetReplaces(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newSet(5, freed)
	older, newer := leaseAt(0, 1), leaseAt(0, 1)
	s.add([]*Lease{older})
	if replaced := s.add([]*Lease{newer, leaseAt(0, 2)}); !slices.Equal(replaced, []*Lease{older}) {
		t.Errorf("replaced %v", replaced)
	}
	s.remove([]*Lease{older})
	if s.Len() != 2 || !slices.Contains(s.List(), newer) {
		t.Errorf("leases: %v", s.List())
	}
}

// Whoever looks at free before each wait notices every removal.
func TestLeaseSetSignals(t *testing.T) {
	t.Parallel()
	freed := make(chan struct{}, 1)
	s := newSet(1, freed)
	var others sync.WaitGroup
	for n := range int64(2000) {
		for s.CountFree() == 0 {
			<-freed
		}
		lease := []*Lease{leaseAt(0, n)}
		s.add(lease)
		others.Go(func() { s.remove(lease) })
	}
	others.Wait()
	if s.Len() != 0 {
		t.Errorf("%d leases left", s.Len())
	}
}

// Each method of a lease succeeds only in the states in which its caller is the first to decide.
func TestLeaseStates(t *testing.T) {
	t.Parallel()
	methods := map[string]func(*Lease) bool{
		"begin":    func(l *Lease) bool { return l.BeginWork(nil) },
		"giveBack": (*Lease).GiveBack,
		"decide":   (*Lease).DecideOutcome,
		"takeAway": func(l *Lease) bool { return l.TakeAway(errTaken) },
		"remove":   func(l *Lease) bool { return l.take(remove) },
	}
	for from, want := range [states][]string{
		queued:    {"begin", "decide", "giveBack", "remove", "takeAway"},
		working:   {"decide", "remove", "takeAway"},
		decided:   {"remove"},
		finishing: {"remove"},
		confirmed: {"remove"},
	} {
		var allowed []string
		for name, method := range methods {
			var l Lease
			l.state.store(state(from))
			if method(&l) {
				allowed = append(allowed, name)
			}
		}
		slices.Sort(allowed)
		if !slices.Equal(allowed, want) {
			t.Errorf("state %d allows %v, want %v", from, allowed, want)
		}
	}
}

// No step undoes a decision or a removal, or forgets that the event was to be finished.
func TestTransitionsMoveForward(t *testing.T) {
	t.Parallel()
	for from := range states {
		for s := range steps {
			var before, after Lease
			before.state.store(from)
			after.state.store(from)
			after.take(s)
			isRevived := from >= finished && after.state.load() < finished
			if isRevived || before.IsDecided() && !after.IsDecided() || before.wasToFinish() && !after.wasToFinish() {
				t.Errorf("step %d leads from state %d to %d", s, from, after.state.load())
			}
		}
	}
}

func hasValue(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
