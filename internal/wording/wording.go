// Package wording formats numbers, rates and durations for display, as in "1,204 events" and "4 min". It also quotes
// words for a shell.
package wording

import (
	"strconv"
	"time"
)

// ErasedKey replaces a key whose events were erased. It is stored, so it must not change.
const ErasedKey = "(erased)"

// Number formats n with commas as thousands separators.
func Number[N int | int64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Count returns "1 event" or "2 events".
func Count[N int | int64](n N, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return Number(n) + " " + thing + "s"
}

// CountVerb returns "1 event waits" or "2 events wait".
func CountVerb(n int64, thing, one, many string) string {
	if n == 1 {
		return "1 " + thing + " " + one
	}
	return Count(n, thing) + " " + many
}

// Rate formats a number of events per second, or per hour if the rate is very low.
func Rate(r float64) string {
	switch {
	case r == 0:
		return "0/s"
	case r < 0.01:
		return Number(max(1, int64(r*3600))) + "/h"
	case r < 9.95:
		return strconv.FormatFloat(r, 'g', 2, 64) + "/s"
	}
	return Number(int64(r+0.5)) + "/s"
}

// Duration rounds a duration to a single unit, as in "4 min" or "3 days".
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	count := func(unit time.Duration) string { return Number(int64((d + unit/2) / unit)) }
	switch {
	case d < time.Second:
		return "now"
	case d < time.Minute-time.Second/2:
		return count(time.Second) + " s"
	case d < time.Hour-time.Minute/2:
		return count(time.Minute) + " min"
	case d < 2*day:
		return count(time.Hour) + " h"
	}
	return count(day) + " days"
}
