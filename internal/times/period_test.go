package times

import (
	"strings"
	"testing"
	"time"
)

func TestPeriodOfTimesOfDay(t *testing.T) {
	t.Parallel()
	noon := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		since, before string
		isAhead       bool
		want          string
	}{
		{"1970-01-02", "23:30Z", false, "2 00:00, 13 23:30"},
		{"22:00Z", "02:00:00Z", false, "13 22:00, 14 02:00"},
		{"14:00Z", "15:00Z", false, "13 14:00, 13 15:00"},
		{"09:00Z", "17:00Z", false, "14 09:00, 14 17:00"},
		{"1h", "2h", false, "14 11:00, 14 10:00"},
		{"22:00Z", "02:00Z", true, "14 22:00, 15 02:00"},
		{"09:00Z", "17:00Z", true, "14 09:00, 14 17:00"},
	} {
		parse := func(text string) Bound {
			at, err := Reader{}.ParseNear(text, noon, false)
			if err != nil {
				t.Fatal(err)
			}
			return Bound{text, at}
		}
		start, end := ResolvePeriod(parse(c.since), parse(c.before), noon, c.isAhead)
		if got := start.Format("2 15:04, ") + end.Format("2 15:04"); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
	if _, err := parseTime("23:30"); err == nil || !strings.Contains(err.Error(), "such as 09:30Z") {
		t.Errorf("a time of day without a zone: %v", err)
	}
}
