package rheo

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// This file computes the times for Stream.Repeat. All processes must get exactly the same times, because each event's
// ID is derived from its time. That is why Every(time.Hour) fires on the hour, and not an hour after the process
// started.

// Recurrence is the schedule of a recurring event. Get one from [Every], [Daily], [Weekly] or [Monthly], or use a
// schedule from a cron library.
type Recurrence interface {
	// Next returns the first time that is later than t, or zero if there is none. Rheo passes t in UTC, so that all
	// processes agree.
	Next(t time.Time) time.Time
}

// Every returns a schedule that fires at each multiple of d: Every(time.Hour) fires on the hour, and
// Every(24*time.Hour) at midnight UTC. It ignores daylight saving time, so use [Daily] for a local time of day.
func Every(d time.Duration) Recurrence { return interval(d) }

type interval time.Duration

// Next implements [Recurrence].
func (i interval) Next(t time.Time) time.Time {
	return timing.NextMultiple(t, time.Duration(i))
}

// Daily returns a schedule that fires at the given time of day in zone. It fires exactly once per day, even when
// daylight saving time starts or ends:
//   - If the time occurs twice, the schedule fires at the first occurrence.
//   - If the clocks skip the time, the occurrence moves forward with them, so 2:30 becomes 3:30. If the new time would
//     fall on the next day, the occurrence moves back instead, so 23:30 becomes 22:30.
//
// Get the zone from [time.LoadLocation]. With [time.Local], machines in different zones would each append their own
// events.
//
// If an argument is out of range or zone is nil, the schedule never fires and [Stream.Repeat] returns [ErrInvalid].
func Daily(hour, minute int, zone *time.Location) Recurrence {
	return newCalendar(hour, minute, zone, func(time.Time) bool { return true })
}

// Weekly is like [Daily], but fires on one day of the week.
func Weekly(day time.Weekday, hour, minute int, zone *time.Location) Recurrence {
	c := newCalendar(hour, minute, zone, func(date time.Time) bool { return date.Weekday() == day })
	c.err = cmp.Or(checkRange("day of the week", int64(day), int64(time.Sunday), int64(time.Saturday)), c.err)
	return c
}

// Monthly is like [Daily], but fires on one day of the month. In a month that is too short it fires on the last
// day, so 31 means the end of every month.
func Monthly(day, hour, minute int, zone *time.Location) Recurrence {
	c := newCalendar(hour, minute, zone, func(date time.Time) bool {
		lastDay := time.Date(date.Year(), date.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day()
		return date.Day() == min(day, lastDay)
	})
	c.err = cmp.Or(checkRange("day of the month", int64(day), 1, 31), c.err)
	return c
}

// calendar fires at a time of day on selected dates. Dates are represented as midnight UTC, where every day has 24
// hours.
type calendar struct {
	timeOfDay time.Duration
	zone      *time.Location
	includes  func(date time.Time) bool
	err       error // from validating the arguments
}

const oneDay = 24 * time.Hour

func newCalendar(hour, minute int, zone *time.Location, includes func(date time.Time) bool) *calendar {
	c := &calendar{timeOfDay: time.Duration(hour)*time.Hour + time.Duration(minute)*time.Minute, zone: zone, includes: includes}
	c.err = cmp.Or(checkRange("hour", int64(hour), 0, 23), checkRange("minute", int64(minute), 0, 59))
	if zone == nil {
		c.err = invalidf("zone", "must not be nil; pass time.UTC, or a zone from time.LoadLocation")
	}
	return c
}

// Next implements [Recurrence].
func (c *calendar) Next(t time.Time) time.Time {
	if c.err != nil {
		return time.Time{}
	}
	for date := c.dateOf(t); ; date = date.Add(oneDay) {
		if !c.includes(date) {
			continue
		}
		if at := c.timeOn(date); at.After(t) {
			return at.In(c.zone)
		}
	}
}

// timeOn returns when the schedule fires on date, or zero if the zone skipped that whole date. It avoids [time.Date],
// whose result is unspecified for a time that the clocks skip or repeat.
func (c *calendar) timeOn(date time.Time) time.Time {
	onClock := date.Add(c.timeOfDay)
	oldOffset := c.offsetAt(onClock.Add(-oneDay))
	newOffset := c.offsetAt(onClock.Add(oneDay))
	byOldOffset := onClock.Add(-oldOffset)
	byNewOffset := onClock.Add(-newOffset)
	switch {
	case c.offsetAt(byOldOffset) == oldOffset: // the usual case, or the first occurrence of a repeated time
		return byOldOffset
	case c.offsetAt(byNewOffset) == newOffset: // the clocks changed shortly before
		return byNewOffset
	case c.dateOf(byOldOffset).Equal(date): // 2:30 was skipped, so use 3:30
		return byOldOffset
	case c.dateOf(byNewOffset).Equal(date): // 23:30 was skipped, so use 22:30
		return byNewOffset
	}
	return time.Time{}
}

func (c *calendar) dateOf(t time.Time) time.Time {
	year, month, day := t.In(c.zone).Date()
	return time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
}

func (c *calendar) offsetAt(t time.Time) time.Duration {
	_, seconds := t.In(c.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// agreeOnTimes returns a schedule whose times don't depend on when a process asks. A relative schedule such as cron's
// "@every 5m" is replaced by [Every] with the same period. We detect one by asking again a nanosecond before its next
// time, and getting a different answer.
func agreeOnTimes(times Recurrence) (Recurrence, error) {
	if times == nil {
		return nil, invalidf("times", "must not be nil")
	}
	if c, ok := times.(*calendar); ok {
		return c, c.err
	}
	now := time.Now().UTC().Truncate(time.Second)
	next := times.Next(now)
	if !next.After(now) || times.Next(next.UTC().Add(-time.Nanosecond)).Equal(next) {
		return times, nil
	}
	period := next.Sub(now)
	if times.Next(next.UTC()).Sub(next) != period {
		return nil, invalidf("times", "depend on when Next is called, so processes would not agree on them")
	}
	return Every(period), nil
}

// lacksZone reports whether Next depends on its argument's time zone, as a cron schedule without a zone does.
func lacksZone(times Recurrence) bool {
	// With an odd number of hours, "every 2 hours" differs from UTC but "every hour" doesn't.
	other := time.FixedZone("", -7*60*60)
	now := time.Now()
	for days := range 7 { // a schedule such as "every hour on Mondays" differs only on some days
		t := now.AddDate(0, 0, days)
		if !times.Next(t.UTC()).Equal(times.Next(t.In(other))) {
			return true
		}
	}
	return false
}

// StartingNow makes [Stream.Repeat] also append an event when it starts, unless the current period already has one. A
// period lasts from one time of the schedule to the next.
//
//	err := jobs.Repeat(ctx, "prune", rheo.StartingNow(rheo.Every(24*time.Hour)), prune)
//
// The event is appended once, however many processes start, and a restart within the same period does not append
// another. Its ID is that of the occurrence that opened the period, but its timestamp is the current time. The
// following occurrences keep their usual times, so the first may come soon after the start.
func StartingNow(times Recurrence) Recurrence {
	if _, ok := times.(startingNow); ok || times == nil {
		return times
	}
	return startingNow{times}
}

type startingNow struct{ Recurrence }

// findLatestTime returns the schedule's last time that is not after now. A schedule only tells us the next time, so we
// look back further and further, and then bisect. If there is no such time, all processes use the Unix epoch instead.
func findLatestTime(times Recurrence, now time.Time) time.Time {
	const longestPeriod = 20 * 365 * oneDay
	findDueAfter := func(t time.Time) (next time.Time, ok bool) {
		next = times.Next(t.UTC())
		return next, next.After(t) && !next.After(now)
	}
	var latest time.Time
	for back := time.Second; latest.IsZero(); back *= 2 {
		if back > longestPeriod {
			return time.Unix(0, 0)
		}
		if next, ok := findDueAfter(now.Add(-back)); ok {
			latest = next
		}
	}
	for end := now; end.After(latest); { // no time lies after end, up to now
		middle := latest.Add(end.Sub(latest) / 2)
		if next, ok := findDueAfter(middle); ok {
			latest = next
		} else {
			end = middle
		}
	}
	return latest
}
