package storeparts

import "github.com/rheo-go/rheo/internal/caches"

// Cache is like a sync.Map, but forgets unused entries, such as those for a stream that another process has deleted.
type Cache = caches.Idle
