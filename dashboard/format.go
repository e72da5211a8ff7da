package dashboard

import (
	"cmp"
	"fmt"
	"regexp"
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

// thisYear is how far back a date is printed without its year.
const thisYear = 300 * 24 * time.Hour

// formatShort formats a time for a sorted table, where the neighboring rows provide the context.
func formatShort(t time.Time) string {
	t = t.Local()
	age := time.Since(t)
	switch {
	case t.Format(time.DateOnly) == time.Now().Format(time.DateOnly):
		return t.Format("15:04:05")
	case age > 0 && age < thisYear:
		return t.Format("2 Jan 15:04")
	}
	return t.Format("2 Jan 2006")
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

// shownTime captures the day and the time of day in the formats above. Either may be missing.
var shownTime = regexp.MustCompile(`^(\pL+|\d\d? \pL+)??,? ?(\d\d?:\d\d(?::\d\d)?)?$`)

// parseShownTime reads a time that a page has printed without its year, such as "20:36:20", "yesterday, 09:30" or
// "4 Jan 23:58". A day without a time means its start, and a time without a day is placed on today.
func parseShownTime(text string, now time.Time) (t time.Time, ok bool) {
	m := shownTime.FindStringSubmatch(strings.Join(strings.Fields(text), " "))
	if len(m) == 0 || m[1]+m[2] == "" {
		return t, false
	}
	layout := "15:04"
	if strings.Count(m[2], ":") == 2 {
		layout = time.TimeOnly
	}
	clock, err := time.Parse(layout, cmp.Or(m[2], "00:00"))
	day, ok := parseShownDay(strings.ToLower(m[1]), now)
	t = time.Date(day.Year(), day.Month(), day.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
	if strings.EqualFold(m[1], now.Weekday().String()) && t.After(now) { // a weekday means its latest occurrence too
		t = t.AddDate(0, 0, -7)
	}
	return t, ok && err == nil
}

func parseShownDay(text string, now time.Time) (day time.Time, ok bool) {
	switch text {
	case "", "today":
		return now, true
	case "yesterday":
		return now.AddDate(0, 0, -1), true
	}
	for ago := range 7 {
		day = now.AddDate(0, 0, -ago)
		if strings.EqualFold(text, day.Weekday().String()) {
			return day, true
		}
	}
	// Choose the earliest year in which the date would be printed without it. The extra days allow for the time of day.
	earliest := now.Add(-thisYear).AddDate(0, 0, -2)
	for year := earliest.Year(); year <= earliest.Year()+1; year++ {
		day, err := time.Parse("2 Jan 2006", text+" "+strconv.Itoa(year))
		if err == nil && day.After(earliest) {
			return day, true
		}
	}
	return day, false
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
