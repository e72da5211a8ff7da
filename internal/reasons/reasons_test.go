package reasons

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestGroup(t *testing.T) {
	t.Parallel()
	statuses := []int{401, 404, 429, 500, 520}
	each := func(format string) (want []string) {
		for _, status := range statuses {
			want = append(want, fmt.Sprintf(format, status))
		}
		return want
	}
	// In a format, the first argument is the number of an order, and the second one a status.
	for format, want := range map[string][]string{
		`order %[1]d: no address for "customer"`: {`order …: no address for "customer"`},
		`can't find "x%[1]dx", won't go on`:      {`can't find …, won't go on`},
		"postal code %[1]d0 is unknown":          {"postal code … is unknown"},
		"error: 404-%[1]d is gone":               {"error: … is gone"},
		"order %d: status %d":                    each("order …: status %d"),
		"order o-%d: status_code:%d":             each("order …: status_code:%d"),
		`order %d: {"status":%d}`:                each(`order …: {"status":%d}`),
		"order %d: the bank says %d":             each("order …: the bank says %d"),
		"order %d: failed (SQLSTATE 23%d)":       each("order …: failed (SQLSTATE 23%d)"),
		"handler panicked: index %d out of range\nmain.bill\n\t/app/bill.go:%d\nmain.run\n\t/app/main.go:7": each(
			"handler panicked: index … out of range (at bill.go:%d)"),
	} {
		var errors []string
		for order := range 1000 {
			errors = append(errors, fmt.Sprintf(format, order, statuses[order%len(statuses)]))
		}
		reasons := Group(slices.Values(errors))
		got := slices.Compact(slices.Sorted(maps.Values(reasons)))
		if !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", format, got[:min(len(got), 8)], want)
			continue
		}
		for _, text := range errors {
			for _, reason := range got {
				if _, ok := Match(text, reason); ok != (reason == reasons[text]) || ok && !Contains(text, reason) {
					t.Fatalf("%q has the reason %q, but matches %q: %t", text, reasons[text], reason, ok)
				}
			}
		}
	}
}

func TestMatch(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		text, reason string
		want         bool
	}{
		{"", "", true},
		{"a", "", false},
		{"status 500", "status 500", true},
		{"status 5000", "status 500", false},
		{"status 500", "status 5000", false},
		{"the status 500", "status 500", false},
		{"order 17 is gone", "order … is gone", true},
		{"order 17 is gone too", "order … is gone", false},
		{"the order 17 is gone", "order … is gone", false},
		{"no address for 17: timeout", "no address for …", false},
		{"a\nb", "a b", true},
		{`an open " quote`, `an open " quote`, true},
	} {
		if _, got := Match(tt.text, tt.reason); got != tt.want {
			t.Errorf("%q has the reason %q: %t", tt.text, tt.reason, got)
		}
	}
	if differs, _ := Match(`order 17 of "ann": status 404`, "order … of …: status 404"); !slices.Equal(differs, []string{"17", "ann"}) {
		t.Errorf("it differs in %q", differs)
	}
}

// FuzzGroup checks that every error matches the reason that it gets.
func FuzzGroup(f *testing.F) {
	f.Add(`status "404 Not Found" at 'a.go:7`, "handler panicked: …\n\ta.go:1")
	f.Fuzz(func(t *testing.T, before, after string) {
		var errors []string
		for i := range 5 {
			errors = append(errors, fmt.Sprint(before, 402+i, after))
		}
		for text, reason := range Group(slices.Values(errors)) {
			if _, ok := Match(text, reason); !ok || !Contains(text, reason) {
				t.Errorf("%q does not have its reason %q", text, reason)
			}
		}
	})
}
