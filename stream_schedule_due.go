package rheo

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// There is no leader for scheduled events. Every process that consumes the stream checks once per second for due
// events, reads them, and asks the store to append them. The loop is in internal/maintenance, and this file does the
// work for one stream.
//
// The store appends an event only if it is still scheduled with the version that we read. If two processes read the
// same reminder, one appends it and the other finds it gone. The same check lets a concurrent Cancel either win or
// report that it was too late.

// AppendDue appends the scheduled events that are due, and returns the number appended. Consumers and receivers do
// this automatically, so you need it only if the stream has neither, for example because you read it with
// [Stream.Tail].
//
// When AppendDue returns, every event that was due at the start of the call is in the log, unless an open transaction
// has cancelled or replaced it. The count includes events that were already in the log, but not those that were dropped
// because a different event had taken their ID.
func (s *Stream) AppendDue(ctx context.Context) (appended int, err error) {
	due, err := s.findDue(ctx)
	for more := due.hasAny(due.now); more && err == nil; {
		more, err = due.appendPages(ctx)
	}
	return due.removed - due.dropped, s.wrapError("append the due events of", markAmbiguous(err, due.removed > 0))
}

// dueEvents appends a stream's events that are due at a fixed time on the store's clock. Any number of processes can do
// so concurrently.
type dueEvents struct {
	stream  *Stream
	now     time.Time
	first   time.Time // the earliest due time; may be zero if nothing is due
	removed int       // events removed from the schedule: appended, duplicate or dropped
	dropped int
}

func (s *Stream) findDue(ctx context.Context) (dueEvents, error) {
	if err := s.checkScheduling(ctx); err != nil {
		return dueEvents{}, err
	}
	next, now, err := s.client.store.PollScheduled(ctx, []string{s.name}, 0)
	return dueEvents{stream: s, now: now, first: next[s.name]}, err
}

func (d *dueEvents) hasAny(at time.Time) bool { return !d.first.IsZero() && !d.first.After(at) }

// appendPages appends a few pages of due events. It returns true if it stopped early, either to give other streams a
// turn or because another process is ahead of us.
func (d *dueEvents) appendPages(ctx context.Context) (more bool, err error) {
	const maxPages = 5
	// Starting at the first due time spares the database from scanning deleted rows that an old snapshot still pins.
	r := store.ScheduledRequest{Stream: d.stream.name, AfterTime: d.first, Until: d.now, Limit: scheduledPageEvents, Bytes: scheduledPageBytes}
	for pages := 0; pages < maxPages; {
		page, err := d.stream.client.store.Scheduled(ctx, r)
		if err != nil || len(page) == 0 {
			return false, err
		}
		page = untilRepeatedID(page)
		first := page[0].Version
		last := page[len(page)-1]
		before := d.removed
		if err := d.appendPage(ctx, page); err != nil {
			return false, err
		}
		if d.removed > before {
			pages++
		} else if isLocked, err := d.isStillScheduled(ctx, r, first); !isLocked {
			return true, err
		}
		r.AfterTime = last.At
		r.AfterVersion = last.Version
	}
	return true, nil
}

// isStillScheduled reports whether the page still starts with the given version after we tried to append it. If so, an
// open transaction has locked the page's events, and the caller moves on to later ones.
func (d *dueEvents) isStillScheduled(ctx context.Context, r store.ScheduledRequest, version string) (bool, error) {
	r.Limit = 1
	page, err := d.stream.client.store.Scheduled(ctx, r)
	return err == nil && len(page) > 0 && page[0].Version == version, err
}

// untilRepeatedID cuts the page before the first repeated ID. The next page then finds that ID in the log.
func untilRepeatedID(page []ScheduledEvent) []ScheduledEvent {
	seen := make(map[eventID]bool, len(page))
	for i := range page {
		id := idOf(&page[i].Event)
		if seen[id] {
			return page[:i]
		}
		seen[id] = true
	}
	return page
}

func (d *dueEvents) appendPage(ctx context.Context, page []ScheduledEvent) error {
	for i := range page {
		page[i].setTimestamp(storedTime(d.now))
	}
	for len(page) > 0 {
		n, conflict := d.stream.client.store.AppendScheduled(ctx, d.stream.name, page)
		d.removed += n
		if !errors.Is(conflict, ErrConflict) {
			return conflict
		}
		rest, err := d.dropConflicts(ctx, page)
		if err != nil {
			return err
		}
		if len(rest) == len(page) {
			return conflict
		}
		page = rest
	}
	return nil
}

// dropConflicts cancels and reports scheduled events whose ID a different event has since taken, and returns the rest.
func (d *dueEvents) dropConflicts(ctx context.Context, page []ScheduledEvent) (rest []ScheduledEvent, err error) {
	logged, err := d.stream.findLogged(ctx, d.stream.client.store, page)
	if err != nil {
		return nil, err
	}
	for i := range page {
		e := &page[i]
		if first, ok := logged[idOf(&e.Event)]; !ok || checkSameContent(&first, &e.Event) == nil {
			rest = append(rest, *e)
			continue
		}
		removed, err := d.stream.client.store.Unschedule(ctx, store.ScheduleRequest{Stream: d.stream.name}, page[i:i+1])
		if err != nil {
			return nil, err
		}
		if len(removed) > 0 {
			d.removed++
			d.dropped++
			d.stream.client.reportDrop(ctx, store.DroppedEvent{Stream: d.stream.name, Partition: e.Partition, ID: e.ID, Type: e.Type})
		}
	}
	return rest, nil
}

// noteScheduled wakes the background task if an event will be due before its next regular poll.
func (c *Client) noteScheduled(events []ScheduledEvent) {
	soon := time.Now().Add(maintenance.IdleDueWait)
	if slices.ContainsFunc(events, func(e ScheduledEvent) bool { return e.At.Before(soon) }) {
		timing.TrySend(c.scheduledSoon)
	}
}
