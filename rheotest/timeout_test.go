package rheotest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func TestHandlerTimeoutCanBeSet(t *testing.T) {
	workForAnHour := func(ctx context.Context, _ *rheo.Delivery) error {
		select {
		case <-time.After(time.Hour):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for timeout, want := range map[time.Duration]string{0: "timed out, retry: context canceled", 2 * time.Hour: "acknowledge"} {
		synctest.Test(t, func(t *testing.T) {
			result := rheotest.HandleWith(t, workForAnHour, rheo.Event{}, &rheotest.Options{HandlerTimeout: timeout})
			if result.String() != want {
				t.Errorf("HandleWith with the timeout %v: got %q, want %q", timeout, result, want)
			}

			stream := rheotest.New(t, "jobs").Stream("jobs")
			group, err := stream.EnsureGroup(t.Context(), "workers", &rheo.GroupConfig{MaxAttempts: 1})
			if err == nil {
				_, err = stream.Append(t.Context(), rheo.Event{})
			}
			if err != nil {
				t.Fatal(err)
			}
			results := rheotest.ConsumeWith(t, group, workForAnHour, &rheo.ConsumerOptions{HandlerTimeout: timeout})
			if len(results) != 1 || results[0].String() != want {
				t.Errorf("ConsumeWith with the timeout %v: got %q, want %q", timeout, results, want)
			}
		})
	}
}
