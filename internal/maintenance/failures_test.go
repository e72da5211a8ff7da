package maintenance

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/errkind"
)

// recoveringClient lists its streams only after a consumer has logged the outage, and the store has recovered.
type recoveringClient struct {
	Client
	hasOutage bool
}

func (c *recoveringClient) HasOutage() bool { return c.hasOutage }

func (c *recoveringClient) DescribeStreams(context.Context, ...string) ([]Stream, error) {
	c.hasOutage = true
	return nil, nil
}

func TestOutageLoggedDuringTheCheckCounts(t *testing.T) {
	t.Parallel()
	config := Config{Client: new(recoveringClient)}
	if config.classifyResult(t.Context(), errkind.ErrRefused) != loggedOutage {
		t.Error("the refusal would be logged a second time")
	}
}

// fakeClient reports a fixed state of the store.
type fakeClient struct {
	Client
	hasOutage   bool
	describeErr error
}

func (c *fakeClient) HasOutage() bool { return c.hasOutage }

func (c *fakeClient) DescribeStreams(context.Context, ...string) ([]Stream, error) {
	return nil, c.describeErr
}

func TestWhenTaskFailuresAreLogged(t *testing.T) {
	t.Parallel()
	const never = 0
	refused := errkind.ErrRefused
	tests := []struct {
		name     string
		err      error
		client   fakeClient
		loggedAt int // the failure that is logged, counting from 1
	}{
		{"success", nil, fakeClient{}, never},
		{"permanent error", errkind.ErrInvalid, fakeClient{describeErr: refused}, 1},
		{"only the task is refused", refused, fakeClient{}, 1},
		{"everything is refused", refused, fakeClient{describeErr: refused}, 5},
		{"temporary error", errkind.ErrUnavailable, fakeClient{}, 5},
		{"temporary error in a logged outage", errkind.ErrUnavailable, fakeClient{hasOutage: true}, never},
		{"permanent error in a logged outage", errkind.ErrInvalid, fakeClient{hasOutage: true}, never},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			var log strings.Builder
			failures := FailureLog{Logger: slog.New(slog.NewTextHandler(&log, nil))}
			config := Config{Client: &test.client}
			for n := 1; n <= 10; n++ {
				log.Reset()
				config.noteResult(t.Context(), &failures, test.err)
				if isLogged := log.Len() > 0; isLogged != (n == test.loggedAt) {
					t.Errorf("result %d: logged is %v", n, isLogged)
				}
			}
		})
	}
}
