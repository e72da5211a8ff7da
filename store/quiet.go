package store

import "context"

// A process may run thousands of groups, of which most have nothing to do. If the store sends a hint for each new
// event, a group that has finished everything needs no polling until then.

// QuietFinder is an optional interface for a [Notifier] and [DueFinder] that can tell which groups do not need
// polling. Without it, a process polls every idle group, which is expensive when there are thousands.
type QuietFinder interface {
	// FindQuiet returns the given groups that exist and have finished every event in their stream, though it may
	// omit some. It also reports whether the store is currently receiving notifications of other processes'
	// appends. The list of groups may be empty.
	FindQuiet(ctx context.Context, groups []GroupName) (quiet []GroupName, hasHints bool, err error)
}
