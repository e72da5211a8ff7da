package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/storehook"
)

// IsAwaited reports whether the caller of Store.Groups is waiting for the groups to finish events, as Group.Wait does.
// In that case pgstore wakes the groups that would otherwise skip filtered-out events only later. A wrong answer merely
// costs time.
func IsAwaited(ctx context.Context) bool { return storehook.IsAwaited(ctx) }
