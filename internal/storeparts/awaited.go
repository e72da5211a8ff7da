package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/storehook"
)

// IsAwaited reports whether the caller of Store.Groups is waiting for events to finish, as Group.Wait does; see
// [storehook.MarkAwaited].
func IsAwaited(ctx context.Context) bool { return storehook.IsAwaited(ctx) }
