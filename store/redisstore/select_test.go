package redisstore_test

import (
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/redisstore"
)

// After each read of the log for the filter, other fetches lease the next events first.
func TestOvertakenFetchLooksFurtherAhead(t *testing.T) {
	t.Parallel()
	for _, taken := range []int{3, 10, 50} {
		t.Run(fmt.Sprint(taken), func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{WithoutBlockingReads: true})
			s.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"wanted"}}})
			s.appendKeyed(t, 500, oneKey("wanted"))
			hook := new(failoverHook)
			reads := 0
			var overtake func()
			overtake = func() {
				reads++
				s.fetchEvents(t, "g", taken)
				hook.then = overtake
			}
			hook.then = overtake
			s.redis.AddHook(hook)

			deliveries := s.fetchEvents(t, "g", 3)
			if reads != 2 {
				t.Errorf("the fetch has read the log %d times, want 2", reads)
			}
			next := int64(2*taken + 1)
			expectSequences(t, "after the others", deliveries, next, next+1, next+2)
			hook.then = nil
			expectSequences(t, "what it has only looked at", s.fetchEvents(t, "g", 2), next+3, next+4)
		})
	}
}
