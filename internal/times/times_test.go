package times

import (
	"strings"
	"testing"
	"time"
)

var sampleDurations = map[string]time.Duration{
	"0": 0, "90s": 90 * time.Second, "1h0m0s": time.Hour, "-5m": -5 * time.Minute, "7d": 7 * day, "4w": 28 * day, "1y": 365 * day,
	"1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, " 2 Hours\n": 2 * time.Hour, "1,200 days": 1200 * day, "-7d": -7 * day,
	"1 day 02:30:00": 26*time.Hour + 30*time.Minute, "3 mons": 90 * day, "100:00:00.5": 100*time.Hour + 500*time.Millisecond,
	"P7D": 7 * day, "PT1M": time.Minute, "P1M": 30 * day,
}

func TestDurations(t *testing.T) {
	t.Parallel()
	for text, want := range sampleDurations {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "7", "d", "1M", "1,5h", "1,500s", "300y", "1d 5", "P", "02:30", "-1 days 02:00:00", "1 fortnight"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is the duration %v", text, got)
		}
	}
}

var sampleTimes = []string{
	"2026-03-14T09:30:00Z", "2026-03-14 09:30:00Z", "2026-03-14 09:30:00+00", "2026-03-14T09:30:00+0000", "2026-03-14T09:30Z",
	"2026-03-14 09:30:00 +0000 UTC", "2026-03-14 10:30:00 +0100 CET m=+0.000012", "2026-03-14 15:00:00+05:30", "2026-03-14 06:30:00 -0300 -03",
	"2026-03-14 15:23:28+05:53:28", "2026-03-14 09:30:00", "2026-03-14T09:30", "2026-03-14 09:30:00.000000 UTC", "2026/03/14 09:30:00",
	"14.03.2026 09:30", "14 Mar 2026, 09:30", "Sat, 14 Mar 2026 09:30:00 GMT", "Sat Mar 14 09:30:00 UTC 2026", "Sat Mar 14 09:30:00 2026 UTC",
	"Sat Mar 14 10:30:00 +0100 2026", "Mar 14, 2026 9:30 AM", "2026-03-14t09:30:00z", "2026-03-14 09:30:00 +0000",
	"1773480600", "1773480600000", "1.7734806e9", " 1773480600.0\r\n",
}

func parseTime(text string) (time.Time, error) { return Reader{}.ParseNear(text, time.Now(), false) }

func TestTimes(t *testing.T) {
	t.Parallel()
	want := time.Date(2026, 3, 14, 9, 30, 0, 0, time.UTC)
	now := want.Add(7 * time.Hour)
	for _, text := range append([]string{"7h", "-7h", "7 hours ago", "09:30:00Z", want.String()}, sampleTimes...) {
		if got, err := (Reader{}).ParseNear(text, now, false); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"17h", "in 17h", "09:30:00Z", "2026-03-15 09:30"} {
		if got, err := (Reader{}).ParseNear(text, now, true); err != nil || !got.Equal(want.Add(day)) {
			t.Errorf("ahead, %q: %v, %v", text, got, err)
		}
	}
	for text, reader := range map[string]Reader{
		"1773480600000000": {Unit: "us"}, "14/03/2026 09:30": {Order: "dmy"}, "3/14/2026 9:30:00 am": {Order: "mdy"},
		"2026-03-14 11:30": {Zone: time.FixedZone("", 2*3600)}, "2026-03-14": {Zone: time.FixedZone("", -570*60)},
		"2026-03-14 09:30Z": {Zone: time.FixedZone("", 3600)},
	} {
		if got, err := reader.Parse(text); err != nil || !got.Equal(want) {
			t.Errorf("%q with %+v: %v, %v", text, reader, got, err)
		}
	}
	for text, want := range map[string]string{
		"20260314": "would be 1970-08-23", "0": "too small", "-1": "too small", "1773480600000000": "years 1 to 9999", "": "not a time",
		"01/02/2026": "day or with the month", "2026-03-14 09:30:00 XYZT": "not this machine's", "09:30:00": "not a time",
		"2026-02-30": "not a time", "2026-03-14 25:00": "not a time", "0000-01-01": "years 1 to 9999", "2026-03-14 09:30 or so": "not a time",
	} {
		if got, err := parseTime(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzDuration(f *testing.F) {
	for text := range sampleDurations {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDuration(text)
		if err != nil {
			return
		}
		if again, err := ParseDuration(d.String()); err != nil || again != d {
			t.Errorf("%q is %v, and printed again %v, %v", text, d, again, err)
		}
	})
}

func FuzzTime(f *testing.F) {
	for _, text := range sampleTimes {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := parseTime(text)
		if err != nil {
			return
		}
		for _, printed := range []string{at.String(), at.Format(time.RFC3339Nano)} {
			if again, err := parseTime(printed); err != nil || !again.Equal(at) {
				t.Errorf("%q is %v, and printed again %v, %v", text, at, again, err)
			}
		}
	})
}
