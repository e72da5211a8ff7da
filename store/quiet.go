package store

import "context"

// A process may run thousands of mostly idle groups. If the store sends a notification for each new event, a group with
// no unfinished events needs no polling.

// QuietFinder is an optional interface for a store that can tell which groups do not need polling. The store must also
// be a [Notifier] and a [DueFinder]. Without QuietFinder, a process polls every idle group, which is expensive when
// there are thousands.
type QuietFinder interface {
	// FindQuiet returns those of the given groups that exist and have finished every event in their stream. It may omit
	// some groups that qualify. The hasHints result reports whether the store is currently receiving notifications of
	// other processes' appends. The list of groups may be empty.
	FindQuiet(ctx context.Context, groups []GroupName) (quiet []GroupName, hasHints bool, err error)
}
