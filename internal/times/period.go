package times

import (
	"regexp"
	"strings"
	"time"
)

// A time of day doesn't say which day it means. Somebody who searches for what failed before 23:30 means last night,
// whereas somebody who searches for what is scheduled before 23:30 means tonight.

var timeOfDay = regexp.MustCompile(`^\d\d?:\d\d(:\d\d([.,]\d+)?)?Z?$`)

// A Bound is one end of a period. The zero value leaves that end open.
type Bound struct {
	Text string    // as the user typed it
	Time time.Time // for a time of day, the date doesn't matter
}

func (b Bound) isTimeOfDay() bool { return timeOfDay.MatchString(strings.TrimSpace(b.Text)) }

// Resolve returns the bound's time. A time of day means its latest occurrence, or its next one if isAhead is true.
func (b Bound) Resolve(now time.Time, isAhead bool) time.Time {
	if !b.isTimeOfDay() {
		return b.Time
	}
	year, month, today := now.In(b.Time.Location()).Date()
	onDay := func(day int) time.Time {
		return time.Date(year, month, day, b.Time.Hour(), b.Time.Minute(), b.Time.Second(), b.Time.Nanosecond(), b.Time.Location())
	}
	hasPassed := !onDay(today).After(now)
	switch {
	case isAhead && hasPassed:
		return onDay(today + 1)
	case !isAhead && !hasPassed:
		return onDay(today - 1)
	}
	return onDay(today)
}

// ResolvePeriod resolves both ends of a period. If that would make it end before it starts, the period includes the
// present instead, so that 09:00 to 17:00 means today even at noon.
func ResolvePeriod(since, before Bound, now time.Time, isAhead bool) (start, end time.Time) {
	start = since.Resolve(now, isAhead)
	end = before.Resolve(now, isAhead)
	switch {
	case start.IsZero() || end.IsZero() || !end.Before(start):
	case isAhead:
		start = since.Resolve(now, false)
	default:
		end = before.Resolve(now, true)
	}
	return start, end
}
