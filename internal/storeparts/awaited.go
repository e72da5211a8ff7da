package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/storehook"
)

// IsAwaited reports whether the caller of Store.Groups waits for the groups to finish events.
func IsAwaited(ctx context.Context) bool { return storehook.IsAwaited(ctx) }
