package dashboard

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/backlog"
)

// describeLeft says what remains after giving up on a key, which affects only the events that the group has reached. It
// returns "" if nothing is left. Otherwise the text starts with a space, for appending.
func (v *view) describeLeft(ctx context.Context, id groupID, key string) string {
	left, info := backlog.Count(ctx, v.group(id), []string{key}, nil)
	if left.String() == "" {
		return ""
	}
	text := " " + left.String()
	pauses := v.readPauses(ctx, &info)
	switch {
	case left.NotReached+left.Pending == 0 && !left.IsPartial:
	case info.Config.Ordering == rheo.OrderingPartition: // pausing the key would block its whole partition
		text += " To purge them, run rheo give-up with --key, which prints the steps for this group."
	case pauses.HasPausedKey(key):
		text += " To purge them, keep the key paused, and give up on it again until none is left." + formatPauses(pauses.OfGroup())
	default:
		text += " To purge them, pause the key while the group keeps running. Give up on the key again until none is left, and only then resume it."
		text += formatPauses(pauses.OfGroup())
	}
	if left.Scheduled > 0 {
		text += " Scheduled events are delivered when they are due, unless you cancel them."
	}
	return text
}
