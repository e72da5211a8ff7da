package rheo_test

import (
	"archive/zip"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// loadZones returns all zones of the database that comes with Go, by their names. Names with the same rules share a zone.
func loadZones(t *testing.T) map[string]*time.Location {
	t.Helper()
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	archive, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	byName := make(map[string]*time.Location)
	byRules := make(map[string]*time.Location)
	for _, file := range archive.File {
		rules, err := fs.ReadFile(archive, file.Name)
		if err == nil && byRules[string(rules)] == nil {
			byRules[string(rules)], err = time.LoadLocationFromTZData(file.Name, rules)
		}
		if err != nil {
			t.Fatal(err)
		}
		byName[file.Name] = byRules[string(rules)]
	}
	return byName
}

func TestCalendarExamples(t *testing.T) {
	t.Parallel()
	zones := loadZones(t)
	berlin := zones["Europe/Berlin"]
	for _, test := range []struct {
		name  string
		times rheo.Recurrence
		after string
		want  []string
	}{
		{"a skipped time", rheo.Daily(2, 30, berlin), "2030-03-30T12:00:00Z", []string{"2030-03-31T03:30:00+02:00", "2030-04-01T02:30:00+02:00"}},
		{"a repeated time", rheo.Daily(2, 30, berlin), "2030-10-26T12:00:00Z", []string{"2030-10-27T02:30:00+02:00", "2030-10-28T02:30:00+01:00"}},
		{"a skipped last hour", rheo.Daily(23, 30, zones["America/Nuuk"]), "2025-03-29T12:00:00Z", []string{"2025-03-29T22:30:00-02:00"}},
		{"a skipped day", rheo.Daily(9, 0, zones["Pacific/Apia"]), "2011-12-29T20:00:00Z", []string{"2011-12-31T09:00:00+14:00"}},
		{"Mondays", rheo.Weekly(time.Monday, 0, 0, berlin), "2030-03-24T22:59:59Z", []string{"2030-03-25T00:00:00+01:00", "2030-04-01T00:00:00+02:00"}},
		{"the 31st", rheo.Monthly(31, 9, 0, time.UTC), "2028-01-31T09:00:00Z", []string{"2028-02-29T09:00:00Z", "2028-03-31T09:00:00Z", "2028-04-30T09:00:00Z"}},
		{"the 29th", rheo.Monthly(29, 9, 0, time.UTC), "2030-02-01T00:00:00Z", []string{"2030-02-28T09:00:00Z", "2030-03-29T09:00:00Z"}},
		{"a bad argument", rheo.Monthly(32, 9, 0, nil), "2030-01-01T00:00:00Z", []string{"0001-01-01T00:00:00Z"}},
	} {
		at, err := time.Parse(time.RFC3339, test.after)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range test.want {
			at = test.times.Next(at.UTC())
			if got := at.Format(time.RFC3339); got != want {
				t.Errorf("%s: got %s, want %s", test.name, got, want)
			}
		}
	}
}

func TestCalendarInEveryZone(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	zones := loadZones(t)
	if len(zones) < 400 {
		t.Fatalf("the database has only %d zones", len(zones))
	}
	start := time.Date(2022, time.January, 1, 0, 0, 0, 0, time.UTC)
	end := start.AddDate(tier.Size(2, 10), 0, 0)
	for name, zone := range zones {
		if name != zone.String() {
			continue // another name has the same rules
		}
		checkDates(t, zone, rheo.Daily(2, 30, zone), 2, 30, start, end, func(time.Time) bool { return true })
		checkDates(t, zone, rheo.Weekly(time.Sunday, 0, 0, zone), 0, 0, start, end, func(d time.Time) bool { return d.Weekday() == time.Sunday })
		checkDates(t, zone, rheo.Monthly(31, 23, 30, zone), 23, 30, start, end, func(d time.Time) bool { return d.Add(24*time.Hour).Day() == 1 })

		// Try more times of day where the clock is changed.
		for day := start; day.Before(end); day = day.Add(24 * time.Hour) {
			if offsetOf(day.In(zone)) == offsetOf(day.Add(24*time.Hour).In(zone)) {
				continue
			}
			for _, hour := range []int{22, 23, 0, 1, 2, 3, 4} {
				for _, minute := range []int{0, 59} {
					checkDates(t, zone, rheo.Daily(hour, minute, zone), hour, minute, day.AddDate(0, 0, -1), day.AddDate(0, 0, 3),
						func(time.Time) bool { return true })
				}
			}
		}
	}
}

func offsetOf(t time.Time) int {
	_, offset := t.Zone()
	return offset
}

// checkDates checks that each wanted date has exactly one of the times, and the others none. Dates are midnights in UTC.
func checkDates(t *testing.T, zone *time.Location, times rheo.Recurrence, hour, minute int, start, end time.Time, isWanted func(time.Time) bool) {
	t.Helper()
	dateOf := func(at time.Time) time.Time {
		year, month, day := at.In(zone).Date()
		return time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	}
	at := times.Next(start.AddDate(0, 0, -2))
	for dateOf(at).Before(start) {
		at = times.Next(at)
	}
	for date := start; date.Before(end); date = date.Add(24 * time.Hour) {
		if !isWanted(date) {
			continue
		}
		if !dateOf(at).Equal(date) {
			t.Fatalf("%s: %d:%02d on %s is %s", zone, hour, minute, date.Format(time.DateOnly), at)
		}
		if gotHour, gotMinute, _ := at.In(zone).Clock(); gotHour != hour || gotMinute != minute {
			// That is right only if the clock never shows the time.
			if other := time.Date(date.Year(), date.Month(), date.Day(), hour, minute, 0, 0, zone); other.Hour() == hour && other.Minute() == minute {
				t.Fatalf("%s: got %s, want %s", zone, at, other)
			}
		}
		at = times.Next(at.UTC())
	}
}
