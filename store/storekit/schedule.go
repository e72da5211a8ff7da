package storekit

import (
	"cmp"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// CompareScheduled orders scheduled events as [rheo.Scheduler] returns them.
func CompareScheduled(a, b *rheo.ScheduledEvent) int {
	return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Version, b.Version))
}

// ScheduledPage collects the events for a request.
type ScheduledPage struct {
	Request store.ScheduledRequest
	Events  []rheo.ScheduledEvent
	bytes   int
}

// Add adds the next event, unless it is due too late. It reports whether the page takes another one.
func (p *ScheduledPage) Add(e rheo.ScheduledEvent) bool {
	if e.At.After(p.Request.Until) {
		return false
	}
	e.Stream = p.Request.Stream
	p.Events = append(p.Events, e)
	p.bytes += ScheduledBytes(&e)
	return len(p.Events) < p.Request.Limit && p.bytes < p.Request.Bytes
}

// ScheduledBytes returns what an event counts for the Bytes of a [store.ScheduledRequest].
func ScheduledBytes(e *rheo.ScheduledEvent) int {
	n := len(e.Payload)
	for name, value := range e.Metadata {
		n += len(name) + len(value)
	}
	return n
}

// EventsOf returns the events without their names and times.
func EventsOf(scheduled []rheo.ScheduledEvent) []rheo.Event {
	events := make([]rheo.Event, len(scheduled))
	for i := range scheduled {
		events[i] = scheduled[i].Event
	}
	return events
}
