package main

import (
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/examples/internal/demotest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestWebhooks(t *testing.T) {
	out := demotest.NewOutput()
	if err := run(t.Context(), []string{"--orders", "2"}, out); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]int{
		"70 healthy customers got 140 webhooks in order": 1,
		"10 slow customers got 20 webhooks in order":     1,
		"10 busy customers got 20 webhooks in order":     1,
		"disabled customer-":                             10,
		"customer-0 is enabled, and has got its 2":       1,
	} {
		if n := strings.Count(out.String(), text); n != want {
			t.Errorf("%q is printed %d times, want %d:\n%s", text, n, want, out)
		}
	}
}
