package rheo_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

func TestParseRate(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]rheo.Rate{
		"10/s":    {Events: 10, Per: time.Second},
		"100/m":   {Events: 100, Per: time.Minute},
		"5000/d":  {Events: 5000, Per: 24 * time.Hour},
		"30/15m":  {Events: 30, Per: 15 * time.Minute},
		"3/10h":   {Events: 3, Per: 10 * time.Hour},
		"7/1m30s": {Events: 7, Per: 90 * time.Second},
		"1/250ms": {Events: 1, Per: 250 * time.Millisecond},
		"none":    {Events: -1},
	} {
		if got, err := rheo.ParseRate(text); err != nil || got != want || got.String() != text {
			t.Errorf("ParseRate(%q) = %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "10", "10/", "/s", "0/s", "-1/s", "1.5/s", "10/x", "10/0s", "10/-1s", "1/1us", "2000000000/s", "1/9000h"} {
		if got, err := rheo.ParseRate(text); !errors.Is(err, rheo.ErrInvalid) {
			t.Errorf("ParseRate(%q) = %v, %v", text, got, err)
		}
	}
}
