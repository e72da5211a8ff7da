package cli

import (
	"testing"
	"time"
)

func TestDurationFlag(t *testing.T) {
	t.Parallel()
	for _, want := range []time.Duration{time.Second, 90 * time.Minute, 36 * time.Hour, 1200 * day} {
		var got time.Duration
		if err := (durationFlag{&got, time.Second, maxAge}).Set(formatLimit(want)); err != nil || got != want {
			t.Errorf("%v is printed as %s, and read as %v, %v", want, formatLimit(want), got, err)
		}
	}
	err := durationFlag{new(time.Duration), time.Second, maxAge}.Set("soon")
	if want := "must be a duration from 1s to 32767d, such as 30s, 15m, 12h, 30d"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}
