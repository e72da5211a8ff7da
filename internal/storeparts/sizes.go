package storeparts

import (
	"sync/atomic"

	"github.com/rheo-go/rheo/store"
)

// A fetch has a byte limit, but has to lease events before it reads them, so it estimates their size from the previous
// fetch. If the estimate was too low, it releases the excess.

// EventSizes remembers the average event size of a group's last fetch, so that the next fetch rarely leases events
// that it then has to release. The zero value is ready to use, and it is safe for concurrent use.
type EventSizes struct{ mean atomic.Int64 }

// Note records the number and total size of the events that a fetch read.
func (s *EventSizes) Note(events, bytes int) {
	if events > 0 {
		s.mean.Store(int64(bytes / events))
	}
}

// LimitCount returns how many events a fetch should lease.
func (s *EventSizes) LimitCount(r store.FetchRequest) int {
	mean := int(s.mean.Load())
	switch {
	case r.Alone:
		return 1
	case r.MaxBytes <= 0 || mean == 0:
		return r.Max
	}
	return min(r.Max, (r.MaxBytes-1)/mean+1)
}
