// Package tier lets a test choose which runs include it, and how large it is in each.
//
//	go test -short             the quick tier, for make test
//	go test                    the ordinary tier, for .ci/run
//	RHEO_TEST_LONG=1 go test   the long tier, for make test-all
//
// Each tier includes the ones above it, so a test that doesn't use this package runs in all three.
package tier

import (
	"os"
	"testing"
)

// IsLong reports whether this run includes the long tier.
func IsLong() bool {
	return os.Getenv("RHEO_TEST_LONG") != "" && !testing.Short()
}

// Ordinary skips the test with -short. Call it in a test that takes more than about half a second.
func Ordinary(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("not in this tier: run it without -short")
	}
}

// Long skips the test outside the long tier.
func Long(tb testing.TB) {
	tb.Helper()
	if !IsLong() {
		tb.Skip("not in this tier: run it with RHEO_TEST_LONG=1")
	}
}

// WantsRepetitions reports whether this run includes the repetitions in a store's tests, such as shared rules that another
// store also runs. The long tier does, and RHEO_TEST_REPETITIONS=1 adds them to the ordinary tier, at its sizes.
func WantsRepetitions() bool {
	return IsLong() || os.Getenv("RHEO_TEST_REPETITIONS") != "" && !testing.Short()
}

// Repetition skips the test unless [WantsRepetitions].
func Repetition(tb testing.TB) {
	tb.Helper()
	if !WantsRepetitions() {
		Long(tb)
	}
}

// Size returns full in the long tier, and small otherwise. Use it for numbers of events and seeds.
func Size[T any](small, full T) T {
	if IsLong() {
		return full
	}
	return small
}

// Pick is like [Size], with a separate value for the quick tier.
func Pick[T any](quick, ordinary, long T) T {
	if testing.Short() {
		return quick
	}
	return Size(ordinary, long)
}

// NoRace skips the test under the race detector. Call it in a test without concurrency, where the detector is expensive
// and can find nothing.
func NoRace(tb testing.TB) {
	tb.Helper()
	if Race {
		tb.Skip("not in this tier: run it without -race")
	}
}

// SlowWithRace skips the test in the quick tier under the race detector, which is how CI uses the detector. Call it in a
// test that takes seconds there, if faster tests run the same goroutines.
func SlowWithRace(tb testing.TB) {
	tb.Helper()
	if Race {
		Ordinary(tb)
	}
}
