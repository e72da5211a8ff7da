// Package times parses times and durations in the many formats that people type, or paste from logs, databases and
// spreadsheets. For example, [Reader.Parse] reads all of these as the same time:
//
//	2018-02-01T12:00:00Z
//	2018-02-01 13:00:00+01
//	1517486400
//
// [Reader.ParseNear] also reads "5m ago". The dashboard and the command line use this package.
package times

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/excerpt"
)

// Reader parses timestamps. It accepts RFC 3339, Unix timestamps, and the formats printed by Rheo, Go, PostgreSQL,
// MySQL and spreadsheets. It rejects ambiguous input unless its fields resolve the ambiguity.
type Reader struct {
	Unit     string         // the unit of Unix timestamps: s, ms, us or ns
	Order    string         // the field order of dates such as 01/02/2026: dmy or mdy
	HasFlags bool           // errors should suggest the --time-unit and --date-order flags
	Zone     *time.Location // the zone for times that do not specify one; default: UTC
}

// ParseNear is like [Reader.Parse], but also accepts times relative to now: "now", "5m ago", "in 5m", a bare
// duration, or a time of day as printed in the log. The last two refer to the future if isAhead is true, and to the
// past otherwise.
func (r Reader) ParseNear(s string, now time.Time, isAhead bool) (time.Time, error) {
	text := strings.TrimSpace(s)
	now = now.UTC()
	if text == "now" {
		return now, nil
	}
	for _, layout := range []string{"15:04:05Z", "15:04Z"} {
		if clock, err := time.Parse(layout, text); err == nil {
			return Bound{text, clock}.Resolve(now, isAhead), nil
		}
	}
	if timeOfDay.MatchString(text) {
		return time.Time{}, fmt.Errorf("%q is not a time; write a time of day in UTC, such as 09:30Z, or add a date", excerpt.Of(s))
	}
	length, isAgo := strings.CutSuffix(text, " ago")
	length, isIn := strings.CutPrefix(length, "in ")
	d, err := ParseDuration(length)
	isClock := clockDuration.FindString(text) == text // 09:30:00 may be a time or a duration
	switch {
	case err != nil || isAgo && isIn || isClock || decimal.MatchString(text):
		t, err := r.Parse(text)
		if errors.Is(err, errNoTime) {
			err = fmt.Errorf("%q is not a time; write 2018-02-01T12:00:00Z, 2018-02-01, or a duration such as 24h or 7d", excerpt.Of(s))
		} else if err != nil {
			err = fmt.Errorf("%q %w", excerpt.Of(s), err)
		}
		return t, err
	case isIn || isAhead && !isAgo:
		return now.Add(d), nil
	}
	return now.Add(-d.Abs()), nil
}

// These messages are worded to follow the quoted input.
var (
	errNoTime = errors.New("is not a time such as 2018-02-01T12:00:00Z, 2018-02-01 or 1517486400")
	errYear   = errors.New("is not in the years 1 to 9999")
)

var (
	decimal = regexp.MustCompile(`^-?\d+(\.\d+)?([eE][+-]?\d{1,3})?$`)
	// dateAndClock captures the date, the time of day, AM or PM, and the zone. The year may also come just before or
	// after the zone.
	dateAndClock = regexp.MustCompile(`(?i)^(.*?\d)(?:T|,? )(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?)(?: ?([AP]M)\b)?( \d{4}\b)? ?(.*?)( \d{4})?$`)
	// zoneOffset matches +02, +0200 and +02:00, optionally followed by the zone name and monotonic clock reading that
	// Go prints.
	zoneOffset = regexp.MustCompile(`^(?:UTC|GMT)?([+-])([01]?\d|2[0-3])(?::?([0-5]\d))?(?::?([0-5]\d))?(?: [\w+-]+| \(.*\))?(?: m=[+-][\d.]+)?$`)
	slashDate  = regexp.MustCompile(`^\d\d?[/-]\d\d?[/-]\d{4}$`)
)

var dateLayouts = []string{
	"2006-1-2", "2006/1/2", "2.1.2006", "2 Jan 2006", "2 January 2006", "2-Jan-2006", "Jan 2, 2006", "January 2, 2006",
	"Mon, 2 Jan 2006", "Mon 2 Jan 2006", "Mon Jan 2 2006",
}

// Parse parses a timestamp and returns it in UTC. Its error messages are worded to follow the quoted input.
func (r Reader) Parse(text string) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		text = strings.Join(strings.Fields(text), " ")
		if decimal.MatchString(text) {
			t, err = r.parseNumber(text)
		} else {
			t, err = r.parseText(text)
		}
	}
	t = t.UTC()
	if err == nil && (t.Year() < 1 || t.Year() > 9999) {
		return time.Time{}, errYear
	}
	return t, err
}

// parseNumber parses a Unix timestamp. Without a Unit, it assumes seconds from 10⁹ and milliseconds from 10¹¹, and
// rejects smaller numbers.
func (r Reader) parseNumber(text string) (time.Time, error) {
	n, _ := new(big.Rat).SetString(text)
	unit := time.Second
	if r.Unit != "" {
		unit = durationUnits[r.Unit]
	} else if n.Cmp(big.NewRat(1e11, 1)) >= 0 {
		unit = time.Millisecond
	}
	isSmall := n.Cmp(big.NewRat(1e9, 1)) < 0
	n.Mul(n, big.NewRat(int64(unit), 1))
	seconds, nanoseconds := new(big.Int).DivMod(new(big.Int).Quo(n.Num(), n.Denom()), big.NewInt(1e9), new(big.Int))
	advice := "; write a date such as 2018-02-01, or a duration such as 24h"
	if r.HasFlags {
		advice = "; to say what the number counts since 1970, add --time-unit s, ms, us or ns"
	}
	if !seconds.IsInt64() || seconds.Int64() < -62135596800 || seconds.Int64() > 253402300799 {
		return time.Time{}, fmt.Errorf("%w%s", errYear, advice)
	}
	t := time.Unix(seconds.Int64(), nanoseconds.Int64())
	if isSmall && r.Unit == "" {
		return time.Time{}, fmt.Errorf("is too small for a time: as seconds it would be %s%s", t.UTC().Format(time.DateTime+"Z"), advice)
	}
	return t, nil
}

func (r Reader) parseText(text string) (time.Time, error) {
	m := dateAndClock.FindStringSubmatch(text)
	if m == nil {
		date, err := r.parseDate(text)
		return r.inZone(date), err
	}
	date, err := r.parseDate(m[1] + m[4] + m[6])
	if err != nil {
		return time.Time{}, err
	}
	layout := "15:04"
	if m[3] != "" {
		layout = "3:04"
	}
	if strings.Count(m[2], ":") == 2 {
		layout += ":05"
	}
	if m[3] != "" {
		layout += "PM"
	}
	clock, err := time.Parse(layout, m[2]+strings.ToUpper(m[3]))
	if err != nil {
		return time.Time{}, errNoTime
	}
	t := date.Add(clock.Sub(clock.Truncate(day)))
	if m[5] == "" {
		return r.inZone(t), nil
	}
	return applyZone(t, m[5])
}

// inZone reinterprets t's wall-clock time in the reader's zone.
func (r Reader) inZone(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), cmp.Or(r.Zone, time.UTC))
}

func (r Reader) parseDate(text string) (time.Time, error) {
	layouts := dateLayouts
	if slashDate.MatchString(text) {
		if r.Order == "" && r.HasFlags {
			return time.Time{}, errors.New("may begin with the day or with the month; add --date-order dmy or --date-order mdy")
		} else if r.Order == "" {
			return time.Time{}, errors.New("may begin with the day or with the month; write the year first, as in 2018-02-01")
		}
		text = strings.ReplaceAll(text, "-", "/")
		layouts = []string{map[string]string{"dmy": "2/1/2006", "mdy": "1/2/2006"}[r.Order]}
	}
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errNoTime
}

// applyZone reinterprets t's wall-clock time, which was parsed as UTC, in the given zone.
func applyZone(t time.Time, zone string) (time.Time, error) {
	switch strings.ToUpper(zone) {
	case "Z", "UTC", "GMT":
		return t, nil
	}
	if m := zoneOffset.FindStringSubmatch(zone); m != nil {
		var offset time.Duration
		for _, part := range m[2:] {
			n, _ := strconv.Atoi(cmp.Or(part, "0"))
			offset = offset*60 + time.Duration(n)*time.Second
		}
		if m[1] == "+" {
			offset = -offset
		}
		return t.Add(offset), nil
	}
	// Abbreviations such as CST are ambiguous, so we only accept those of the local zone.
	const layout = "2006-01-02 15:04:05.999999999"
	local, err := time.ParseInLocation(layout+" MST", t.Format(layout)+" "+zone, time.Local)
	switch {
	case err != nil:
		return time.Time{}, errNoTime
	case local.Location() != time.Local:
		return time.Time{}, fmt.Errorf("has the zone %s, which is not this machine's; write an offset such as +02:00, or set TZ", zone)
	}
	return local, nil
}
