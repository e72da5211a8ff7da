package lease

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// set holds the leases in flight, which are renewed and count against MaxInFlight and the prefetch. It is safe for
// concurrent use. Remove leases only through Manager.removeLeases, which also updates their state.
type set struct {
	capacity int             // MaxInFlight
	freed    chan<- struct{} // signalled after leases are removed

	mu     sync.Mutex
	leases map[store.Place]*Lease
	bytes  int // total event size
}

func newSet(capacity int, freed chan<- struct{}) *set {
	return &set{capacity: capacity, freed: freed, leases: make(map[store.Place]*Lease)}
}

// Len returns the number of leases.
func (s *set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.leases)
}

// Find returns the lease of an event, or nil.
func (s *set) Find(p store.Place) *Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leases[p]
}

// Has reports whether the lease is in the set.
func (s *set) Has(l *Lease) bool { return s.Find(l.Place()) == l }

// CountBytes returns the total size of the leased events.
func (s *set) CountBytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// CountFree returns how many more leases MaxInFlight allows.
func (s *set) CountFree() int { return s.capacity - s.Len() }

// add returns any older leases on the same events. Those must have ended, or the store wouldn't have redelivered the
// events.
func (s *set) add(leases []*Lease) (replaced []*Lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range leases {
		place := l.Place()
		if older := s.leases[place]; older != nil {
			replaced = append(replaced, older)
			s.bytes -= older.Size
		}
		s.leases[place] = l
		s.bytes += l.Size
	}
	return replaced
}

// remove ignores leases that are not in the set.
func (s *set) remove(leases []*Lease) {
	s.mu.Lock()
	for _, l := range leases {
		if place := l.Place(); s.leases[place] == l {
			delete(s.leases, place)
			s.bytes -= l.Size
		}
	}
	s.mu.Unlock()
	timing.TrySend(s.freed)
}

// List returns all leases, in any order.
func (s *set) List() []*Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*Lease, 0, len(s.leases))
	for _, l := range s.leases {
		all = append(all, l)
	}
	return all
}

// ListUndecided returns the unstarted leases, and the number being handled. The newest come first, which is the order
// in which to release a surplus. Otherwise a handler could get event 8 of an ordered partition after 7 was released.
func (s *set) ListUndecided() (waiting []*Lease, handled int) {
	for _, l := range s.List() {
		switch l.state.load() {
		case queued:
			if !l.IsProbe() { // probes wait on purpose, until the circuit breaker starts them
				waiting = append(waiting, l)
			}
		case working:
			handled++
		}
	}
	slices.SortFunc(waiting, func(a, b *Lease) int {
		return cmp.Or(
			b.fetched.Compare(a.fetched),
			cmp.Compare(b.Event.Partition, a.Event.Partition),
			cmp.Compare(b.Event.Sequence, a.Event.Sequence),
		)
	})
	return waiting, handled
}

func (s *set) hasSlowHandler() bool {
	return slices.ContainsFunc(s.List(), func(l *Lease) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.state.load() == working && time.Since(l.begun) >= slowHandlerTime
	})
}
