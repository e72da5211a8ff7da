package dashboard

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rheo-go/rheo/internal/wording"
)

// Text from events is untrusted, so pass it through formatLine or showControls before showing it.

func formatNumber[N int | int64](n N) string { return wording.Number(n) }

func countOf[N int | int64](n N, thing string) string { return wording.Count(n, thing) }

func countTimes(n int) string {
	if n == 1 {
		return "once"
	}
	return countOf(n, "time")
}

func countVerb(n int64, thing, one, many string) string {
	return wording.CountVerb(n, thing, one, many)
}

func formatRate(r float64) string { return wording.Rate(r) }

func formatDuration(d time.Duration) string { return wording.Duration(d) }

// formatDelay is like formatDuration, but exact below one second.
func formatDelay(d time.Duration) string {
	if d < time.Second {
		return d.String()
	}
	return formatDuration(d)
}

// formatSeen formats how long an event has been seen in flight, which is only a lower bound on the real time.
func formatSeen(d time.Duration) string {
	if d < 2*updateInterval {
		return "just seen"
	}
	return "at least " + formatDuration(d)
}

// formatWork formats the duration of a handler call.
func formatWork(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return formatNumber(d.Microseconds()) + " µs"
	case d < 10*time.Millisecond:
		return strconv.FormatFloat(d.Seconds()*1000, 'g', 2, 64) + " ms"
	case d < 10*time.Second:
		return formatNumber(d.Round(time.Millisecond).Milliseconds()) + " ms"
	}
	return formatDuration(d)
}

func formatWait(until time.Time) string {
	if wait := time.Until(until); wait >= time.Second {
		return "in " + formatDuration(wait)
	}
	return "now"
}

// formatTime formats a time relative to today, such as "09:30" or "yesterday, 09:30".
func formatTime(t time.Time) string { return formatTimeOfDay(t, "15:04") }

// formatSeconds is like formatTime, with seconds if the time is today.
func formatSeconds(t time.Time) string { return formatTimeOfDay(t, "15:04:05") }

// formatShort formats a time for a sorted table, where the neighboring rows provide the context.
func formatShort(t time.Time) string {
	const (
		recent   = 20 * time.Hour
		thisYear = 300 * 24 * time.Hour
	)
	age := time.Since(t)
	switch {
	case age < recent:
		return t.Local().Format("15:04:05")
	case age < thisYear:
		return t.Local().Format("2 Jan 15:04")
	}
	return t.Local().Format("2 Jan 2006")
}

// formatDue is like formatShort, but for a time that may be in the future.
func formatDue(t time.Time) string {
	if time.Until(t) >= time.Second {
		return formatWait(t)
	}
	return formatShort(t)
}

func formatTimeOfDay(t time.Time, today string) string {
	t = t.Local()
	year, month, day := time.Now().Date()
	midnight := time.Date(year, month, day, 0, 0, 0, 0, time.Local)
	switch {
	case !t.Before(midnight.AddDate(0, 0, 1)), t.Before(midnight.AddDate(0, 0, -6)):
		return t.Format("2 Jan 2006, 15:04")
	case !t.Before(midnight):
		return t.Format(today)
	case !t.Before(midnight.AddDate(0, 0, -1)):
		return "yesterday, " + t.Format("15:04")
	}
	return t.Format("Monday, 15:04")
}

func formatExactTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05.000000 MST") }

// formatLine joins s into one line and neutralizes characters that could change the direction of the following text.
func formatLine(s string) string { return wording.JoinLines(s) }

// showControls escapes control characters, including those that change the text direction, so that they can't disguise
// a payload. The escapes are valid in JSON strings.
func showControls(s string) string {
	var b strings.Builder
	for _, r := range s {
		if r != '\n' && (unicode.Is(unicode.Bidi_Control, r) || unicode.IsControl(r)) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// shorten truncates s to most runes, adding an ellipsis if it cut anything.
func shorten(s string, most int) string {
	if len(s) <= most {
		return s
	}
	for i := range s {
		if most == 0 {
			return s[:i] + "…"
		}
		most--
	}
	return s
}
