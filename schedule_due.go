package rheo

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// AppendDue appends the scheduled events that are due, and returns how many. Consumers and receivers do this by themselves. Call it if
// the stream has none, for example because you read it only with [Stream.Tail]. When it returns, all events that were due at its
// start are in the log, except for those that an open transaction has cancelled or replaced.
func (s *Stream) AppendDue(ctx context.Context) (appended int, err error) {
	due, err := s.findDue(ctx)
	for more := due.hasAny(due.now); more && err == nil; {
		more, err = due.appendPages(ctx)
	}
	return due.appended, s.wrapError("append the due events of", err)
}

// dueEvents appends the events of a stream that are due at one time of the store's clock. Any number of processes may do so at once: the
// store appends only what still waits unchanged.
type dueEvents struct {
	stream    *Stream
	scheduler Scheduler
	now       time.Time
	first     time.Time // when the first scheduled event is due; zero if there is none
	appended  int
}

func (s *Stream) findDue(ctx context.Context) (dueEvents, error) {
	scheduler, err := s.findScheduler(ctx, s.client.ownStore, "")
	if err != nil {
		return dueEvents{}, err
	}
	next, now, err := scheduler.NextScheduled(ctx, []string{s.name})
	return dueEvents{stream: s, scheduler: scheduler, now: now, first: next[s.name]}, err
}

// hasAny reports whether an event waits that is due at this time.
func (d *dueEvents) hasAny(at time.Time) bool { return !d.first.IsZero() && !d.first.After(at) }

// appendPages appends some pages of events. More is true if it has stopped so that other streams get their turn, or because another
// process is faster.
func (d *dueEvents) appendPages(ctx context.Context) (more bool, err error) {
	const maxPages = 5
	// Beginning at the first event keeps a database from reading through rows that it has deleted, but must keep for an old snapshot.
	r := store.ScheduledRequest{Stream: d.stream.name, AfterTime: d.first, Until: d.now, Limit: scheduledPageEvents, Bytes: scheduledPageBytes}
	for pages := 0; pages < maxPages; {
		page, err := d.scheduler.Scheduled(ctx, r)
		if err != nil || len(page) == 0 {
			return false, err
		}
		page = untilRepeatedID(page)
		first, last := page[0].Version, page[len(page)-1]
		before := d.appended
		if err := d.appendPage(ctx, page); err != nil {
			return false, err
		}
		if d.appended > before {
			pages++
		} else if isHeld, err := d.stillWaits(ctx, r, first); !isHeld {
			return true, err
		}
		r.AfterTime, r.AfterVersion = last.At, last.Version
	}
	return true, nil
}

// stillWaits reports whether the page still begins with this version. Then an open transaction holds its events, and later ones go first.
func (d *dueEvents) stillWaits(ctx context.Context, r store.ScheduledRequest, version string) (bool, error) {
	r.Limit = 1
	page, err := d.scheduler.Scheduled(ctx, r)
	return err == nil && len(page) > 0 && page[0].Version == version, err
}

// untilRepeatedID cuts the page before the first event whose ID an earlier one has. The next page then finds that ID in the log.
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
		n, conflict := d.scheduler.AppendScheduled(ctx, d.stream.name, page)
		if d.appended += n; !errors.Is(conflict, ErrConflict) {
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

// dropConflicts removes and reports the events whose ID another event has taken while they waited. It returns the others.
func (d *dueEvents) dropConflicts(ctx context.Context, page []ScheduledEvent) (rest []ScheduledEvent, err error) {
	logged, err := d.stream.findLogged(ctx, d.scheduler, page)
	if err != nil {
		return nil, err
	}
	for i := range page {
		e := &page[i]
		if first, ok := logged[idOf(&e.Event)]; !ok || checkSameContent(&first, &e.Event) == nil {
			rest = append(rest, *e)
			continue
		}
		removed, err := d.scheduler.Unschedule(ctx, store.ScheduleRequest{Stream: d.stream.name}, page[i:i+1])
		if err != nil {
			return nil, err
		}
		if len(removed) > 0 {
			d.appended++ // it is finished, like a duplicate
			d.stream.client.reportDrop(ctx, store.DroppedEvent{Stream: d.stream.name, Partition: e.Partition, ID: e.ID, Type: e.Type})
		}
	}
	return rest, nil
}

// How long a process waits before it looks for due events again. It never waits beyond the time of the next event that it knows.
const (
	minDueWait  = 100 * time.Millisecond // so that events that are due one after the other share a commit
	busyDueWait = 250 * time.Millisecond // for a while after events were due, because others may schedule more at short notice
	idleDueWait = time.Second
	busyDueTime = 5 * time.Second
)

// appendDueEvents appends the due events of all streams whose groups run here. While none is due, that costs one call a second.
func (m *maintenance) appendDueEvents(ctx context.Context, scheduler Scheduler) {
	failures := failureLog{logger: m.client.logger, message: "cannot append scheduled events; trying again every second"}
	var lastDue time.Time
	for {
		wait, wasDue, err := m.client.appendDueOnce(ctx, scheduler)
		if !errors.Is(err, ErrUnsupported) && !m.client.isOutage(ctx, err) {
			failures.note(ctx, err)
		}
		if wasDue && err == nil {
			lastDue = time.Now()
		}
		if time.Since(lastDue) < busyDueTime {
			wait = min(wait, busyDueWait)
		}
		waitUnlessEnded(min(wait, minDueWait), ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-m.client.scheduledSoon:
		case <-time.After(wait - minDueWait):
		}
	}
}

// appendDueOnce gives each stream with due events one turn. It returns the time until the next round.
func (c *Client) appendDueOnce(ctx context.Context, scheduler Scheduler) (wait time.Duration, wasDue bool, failure error) {
	names := c.listRunningStreams()
	limited, cancel := context.WithTimeout(ctx, maxCallTime)
	next, now, err := scheduler.NextScheduled(limited, names)
	cancel()
	if err != nil {
		return idleDueWait, false, err
	}
	wait = idleDueWait
	for name, first := range next {
		if first.After(now) {
			wait = min(wait, max(minDueWait, first.Sub(now)))
			continue
		}
		due, more := dueEvents{stream: c.Stream(name), now: now, first: first}, false
		limited, cancel := context.WithTimeout(ctx, maxCallTime)
		if due.scheduler, err = due.stream.findScheduler(ctx, c.ownStore, ""); err == nil {
			more, err = due.appendPages(limited)
		}
		cancel()
		wasDue = true
		switch {
		case errors.Is(err, ErrNotFound): // its consumers end
		case err != nil:
			failure = due.stream.wrapError("append the due events of", err)
		case more && due.appended > 0:
			wait = 0
		case due.appended > 0:
			wait = min(wait, minDueWait)
		}
	}
	return wait, wasDue, failure
}

// noteScheduled makes this process look at once if an event is due before it would look anyway.
func (c *Client) noteScheduled(events []ScheduledEvent) {
	soon := time.Now().Add(idleDueWait)
	if slices.ContainsFunc(events, func(e ScheduledEvent) bool { return e.At.Before(soon) }) {
		trySend(c.scheduledSoon)
	}
}

// failureLog logs the first of several failures in a row.
type failureLog struct {
	logger    *slog.Logger
	message   string
	isFailing bool
}

func (l *failureLog) note(ctx context.Context, err error) {
	if err != nil && !l.isFailing && ctx.Err() == nil {
		l.logger.LogAttrs(ctx, slog.LevelWarn, l.message, slog.Any("error", err))
	}
	l.isFailing = err != nil
}

// Recurrence gives the times of a recurring event. [Every] returns one, and the schedules of cron libraries fit.
type Recurrence interface {
	// Next returns the first time that is later than t, or zero if there is none. Rheo passes t in UTC.
	Next(t time.Time) time.Time
}

// Every returns the times that are a multiple of d: Every(time.Hour) is each full hour, and Every(24*time.Hour) is midnight in UTC. It
// ignores daylight saving time. For a time of day in your time zone, use a cron library.
func Every(d time.Duration) Recurrence { return interval(d) }

type interval time.Duration

// Next implements [Recurrence].
func (i interval) Next(t time.Time) time.Time {
	return t.Truncate(time.Duration(i)).Add(time.Duration(i))
}

// Repeat appends an event at each of the times, once, however many processes call it with the same name. It returns nil when ctx ends or
// there are no more times. If the store cannot be reached, it tries again.
//
// The timestamp of each event is its planned time, and its ID is the name and this time, such as "report/2030-01-07T08:00:00Z". So leave
// both empty. The next event always waits as a scheduled event with the name. If nothing runs at its time, it is appended late, as soon as
// Repeat or a consumer of the stream runs. Further times that were missed are skipped. If you no longer call Repeat, the waiting event still
// comes, unless you cancel it.
//
// If times only adds a duration to any time, as "@every 1h" of cron libraries does, Repeat uses [Every], so that all processes agree.
func (s *Stream) Repeat(ctx context.Context, name string, times Recurrence, event Event) error {
	r := &repetition{stream: s, event: ScheduledEvent{Name: name, Event: event}, times: times}
	err := r.checkArguments()
	failures := failureLog{logger: s.client.logger.With(slog.String("name", name)), message: "cannot schedule a recurring event; trying again"}
	for hasWorked := false; err == nil && !r.hasEnded && ctx.Err() == nil; {
		var wait time.Duration
		wait, err = r.scheduleNext(ctx)
		if isTemporary(err) || hasWorked && errors.Is(err, ErrRefused) {
			failures.note(ctx, err)
			wait, err = idleDueWait, nil
		} else if err == nil {
			failures.isFailing, hasWorked = false, true
		}
		waitUnlessEnded(wait, ctx.Done())
	}
	return s.wrapError("repeat an event in", err)
}

// repetition is a call of Repeat.
type repetition struct {
	stream   *Stream
	event    ScheduledEvent // At is the time that this process has scheduled last
	times    Recurrence
	hasEnded bool
}

// checkArguments also replaces times that depend on the moment at which a process asks.
func (r *repetition) checkArguments() error {
	switch {
	case r.times == nil:
		return invalidf("times", "must not be nil")
	case r.event.ID != "" || !r.event.Timestamp.IsZero():
		return invalidf("event", "must have no ID and no timestamp, because each time gets its own")
	}
	now := time.Now().UTC().Truncate(time.Second)
	if next := r.times.Next(now); next.After(now) && !r.times.Next(next.Add(-time.Nanosecond)).Equal(next) {
		if period := next.Sub(now); r.times.Next(next).Sub(next) == period {
			r.times = Every(period)
		} else {
			return invalidf("times", "depend on when Next is called, so processes would not agree on them")
		}
	}
	return checkName("name", r.event.Name)
}

// scheduleNext appends what is due, and schedules the next time. It returns how long to wait before the next call.
func (r *repetition) scheduleNext(ctx context.Context) (wait time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	now, isClear, err := r.appendDue(ctx)
	if err != nil {
		return 0, err
	}
	if !isClear {
		return minDueWait, nil // the next event would replace one that is due
	}
	next := r.times.Next(now.UTC())
	switch {
	case next.IsZero():
		r.hasEnded = true
		return 0, nil
	case !next.After(now):
		return 0, invalidf("times", "must advance, but Next(%s) is %s", now.Format(time.RFC3339Nano), next.Format(time.RFC3339Nano))
	case !next.Equal(r.event.At):
		e := r.event
		e.At, e.Timestamp, e.ID = next, next, e.Name+"/"+next.UTC().Format(time.RFC3339Nano)
		// After a conflict the log has the event of this time, from another version of the program.
		if _, err := r.stream.scheduleIn(ctx, r.stream.client.ownStore, "", []ScheduledEvent{e}); err != nil && !errors.Is(err, ErrConflict) {
			return 0, err
		}
		r.event.At = next
	}
	return min(next.Sub(now), time.Hour), nil // the clocks may drift apart, and this machine may be suspended
}

// appendDue returns a time of the store, and whether all events that were due then have been appended.
func (r *repetition) appendDue(ctx context.Context) (now time.Time, isClear bool, err error) {
	due, err := r.stream.findDue(ctx)
	now = due.now
	if err == nil && due.hasAny(now) {
		if _, err = due.appendPages(ctx); err == nil {
			due, err = r.stream.findDue(ctx)
		}
	}
	return now, !due.hasAny(now), err
}
