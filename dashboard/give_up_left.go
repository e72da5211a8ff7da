package dashboard

import (
	"context"
	"encoding/json"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/backlog"
)

// Giving up on a key affects only the events that the group has reached. The page that follows the action says what is
// left, which it learns from its URL, because a live page is rendered every second and counting is expensive.

type keyBacklog struct {
	backlog.Left
	// PauseBlocks is true if pausing the key would block its whole partition.
	PauseBlocks bool `json:"pause_blocks,omitempty"`
}

// countLeft returns the value of the URL parameter "left".
func (v *view) countLeft(ctx context.Context, id groupID, key string) string {
	left, info := backlog.Count(ctx, v.group(id), []string{key}, nil)
	return string(rheo.JSON(keyBacklog{Left: left, PauseBlocks: info.Config.Ordering == rheo.OrderingPartition}))
}

// describeLeft returns "" if nothing is left. Otherwise the text starts with a space, for appending.
func (v *view) describeLeft() string {
	var left keyBacklog
	if json.Unmarshal([]byte(v.Query.Get("left")), &left) != nil || left.String() == "" {
		return ""
	}
	text := " " + left.String()
	switch {
	case left.NotReached+left.Pending == 0 && !left.IsPartial:
	case left.PauseBlocks:
		text += " To purge them, run rheo give-up with --key, which prints the steps for this group."
	default:
		text += " To purge them, pause the key while the group keeps running. Give up on the key again until none is left, and only then resume it."
	}
	if left.Scheduled > 0 {
		text += " Scheduled events are delivered when they are due, unless you cancel them."
	}
	return text
}
