package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
)

func TestIsFailure(t *testing.T) {
	t.Parallel()
	broken := errors.New("release") // the text must not matter
	for want, results := range map[bool][]error{
		false: {nil, rheo.Release(0), rheo.Throttle(1), rheo.ThrottleGroup(1), rheo.Continue("page 2"), rheo.BatchErrors{nil, rheo.Release(0)}},
		true: {
			broken, context.Canceled, rheo.Reject(broken), rheo.RetryAfter(1, broken), rheo.Reject(rheo.Release(0)), rheo.Continue("\x00"),
			rheo.BatchErrors{rheo.Release(0), broken},
		},
	} {
		for i, err := range results {
			if rheo.IsFailure(err) != want || err != nil && rheo.IsFailure(fmt.Errorf("wrapped: %w", err)) != want {
				t.Errorf("result %d (%v): want %t, whether it is wrapped or not", i, err, want)
			}
		}
	}
}
