// Package await lets a test wait for a condition that no channel announces, such as a row in a database.
package await

import (
	"testing"
	"time"
)

// patience is long enough for a busy machine, so only a failing test uses it up.
const patience = 5 * time.Minute

// Until waits for isTrue to return true, and ends the test if that doesn't happen. The description says what the test
// is waiting for.
func Until(tb testing.TB, description string, isTrue func() bool) {
	tb.Helper()
	Within(tb, patience, description, isTrue)
}

// Within is like [Until], for a test that has a limit of its own.
func Within(tb testing.TB, limit time.Duration, description string, isTrue func() bool) {
	tb.Helper()
	if !Poll(limit, isTrue) {
		tb.Fatalf("gave up waiting after %v: %s", limit, description)
	}
}

// Poll reports whether isTrue has returned true within the limit. Use it if the test has more to say about a failure.
func Poll(limit time.Duration, isTrue func() bool) bool {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	end := time.Now().Add(limit)
	for !isTrue() {
		if time.Now().After(end) {
			return false
		}
		<-tick.C
	}
	return true
}
