package maintenance

import (
	"context"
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
	if !config.isOutage(t.Context(), errkind.ErrRefused) {
		t.Error("the refusal would be logged a second time")
	}
}
