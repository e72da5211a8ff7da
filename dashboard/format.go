package dashboard

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rheo-go/rheo/internal/wording"
)

// This file turns numbers, times and texts into what people read on the pages, such as "1,204 events". Texts from
// events pass formatLine or showControls, because a stranger may have chosen them.

func formatNumber[N int | int64](n N) string { return wording.Number(n) }

func countOf[N int | int64](n N, thing string) string { return wording.Count(n, thing) }

// countTimes returns "once" or "2 times".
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

// formatDelay is like formatDuration, but exact if the duration is short.
func formatDelay(d time.Duration) string {
	if d < time.Second {
		return d.String()
	}
	return formatDuration(d)
}

// formatSeen returns for how long the pages have seen an event in flight.
func formatSeen(d time.Duration) string {
	if d < 2*updateInterval {
		return "just seen"
	}
	return "at least " + formatDuration(d)
}

// formatWork returns how long a handler works.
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

// formatWait returns when something will happen.
func formatWait(until time.Time) string {
	if wait := time.Until(until); wait >= time.Second {
		return "in " + formatDuration(wait)
	}
	return "now"
}

// formatTime returns a time as people say it now.
func formatTime(t time.Time) string { return formatTimeOfDay(t, "15:04") }

// formatSeconds is like formatTime, with seconds if the time is today.
func formatSeconds(t time.Time) string { return formatTimeOfDay(t, "15:04:05") }

// formatShort returns a time for the rows of a table, which are in order.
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

// formatLine returns a text that fits into one line and cannot change the direction of what follows.
func formatLine(s string) string { return wording.JoinLines(s) }

// showControls makes characters visible that change the direction of text, so that code reads as it is. They stay valid JSON.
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

// shorten cuts a text that has more than so many characters.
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
