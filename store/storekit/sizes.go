package storekit

import (
	"context"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A fetch has a limit in bytes, but leases events before it has read them. So it guesses their size from the last
// fetch: with a limit of 8 MiB and events of 1 MiB, it leases 8, even if it may take 500. If the guess was too low, it
// gives the rest back.

// EventBytes returns the size of an event as [store.FetchRequest].MaxBytes and [store.MaxPageBytes] count it. Stores that
// end a fetch in SQL or Lua measure events there; see docs/design/rules.md. Package rheo has a copy, sizeOf.
func EventBytes(e *rheo.Event) int {
	n := len(e.Payload) + len(e.Key)
	if len(e.Metadata) == 0 { // the usual case, and much faster than the loop
		return n
	}
	for name, value := range e.Metadata {
		n += len(name) + len(value)
	}
	return n
}

// EventSizes remembers how large the events of a group's last fetch were. So the next fetch seldom leases events that it must give back. The zero
// value is ready. It is safe for concurrent use.
type EventSizes struct{ mean atomic.Int64 }

// Note remembers that a fetch has read so many events with so many bytes.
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

// CutAtLimit returns the deliveries for which the request has room, and gives the others back with settle. The events of each partition are in order.
//
// Deprecated: Embed the engine of package delivery, which keeps the limit.
func (s *EventSizes) CutAtLimit(
	ctx context.Context, r store.FetchRequest, deliveries []*rheo.Delivery, settle func(context.Context, store.SettleRequest) ([]error, error),
) []*rheo.Delivery {
	if r.MaxBytes <= 0 {
		return deliveries
	}
	n := 0
	bytes := 0
	for ; n < len(deliveries) && bytes < r.MaxBytes; n++ {
		bytes += EventBytes(&deliveries[n].Event)
	}
	s.Note(n, bytes)
	if n == len(deliveries) {
		return deliveries
	}
	releases := store.SettleRequest{Stream: r.Stream, Group: r.Group}
	for _, d := range deliveries[n:] {
		releases.Settlements = append(releases.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Release})
		d.Event = rheo.Event{} // it shares its array with the others
	}
	_, _ = settle(ctx, releases) // if that fails, the events come again when their leases end
	return deliveries[:n]
}
