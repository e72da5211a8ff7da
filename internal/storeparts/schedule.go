package storeparts

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Scheduled events are sorted by time and version. For databases that can sort only strings, a sort key ("place")
// combines the two: 18 digits of microseconds, followed by the version. Redis and MongoDB store these keys, so their
// format must not change.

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

// Add adds the next event, unless it is due after the request's Until. It reports whether the page has room for more.
func (p *ScheduledPage) Add(e rheo.ScheduledEvent) bool {
	if e.At.After(p.Request.Until) {
		return false
	}
	e.Stream = p.Request.Stream
	p.Events = append(p.Events, e)
	p.bytes += ScheduledBytes(&e)
	return len(p.Events) < p.Request.Limit && p.bytes < p.Request.Bytes
}

// ScheduledBytes returns an event's size as counted towards [store.ScheduledRequest].Bytes.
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

// placeDigits is the length of the time in a sort key, which is enough for Unix microseconds up to the year 10000. It
// must equal TIME_DIGITS in redisstore's scheduled.lua.
const placeDigits = 18

// ScheduledPlace returns a sort key that orders events like [CompareScheduled]: by time, and then by version.
func ScheduledPlace(at time.Time, version string) string {
	return fmt.Sprintf("%0*d%s", placeDigits, max(0, at.UnixMicro()), version)
}

// ParsePlace parses a sort key returned by [ScheduledPlace].
func ParsePlace(place string) (at time.Time, version string, err error) {
	digits := min(len(place), placeDigits)
	micros, err := strconv.ParseInt(place[:digits], 10, 64)
	if err != nil {
		return time.Time{}, "", fmt.Errorf("%w: a scheduled event has no valid time: %w", rheo.ErrRefused, err)
	}
	return time.UnixMicro(micros).UTC(), place[digits:], nil
}

// PlacesOf returns the exclusive lower and upper sort keys of the events that a request selects.
func PlacesOf(r store.ScheduledRequest) (after, before string) {
	return ScheduledPlace(r.AfterTime, r.AfterVersion), ScheduledPlace(r.Until.Add(time.Microsecond), "")
}
