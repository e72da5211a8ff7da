package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/storehook"
)

// IsAwaited reports whether the caller of Store.Groups waits for the groups to finish events, as Group.Wait does.
// PostgreSQL then wakes the groups that would pass unwanted events only later. A wrong answer costs only time.
func IsAwaited(ctx context.Context) bool { return storehook.IsAwaited(ctx) }
