package store

import "context"

// A process may run thousands of groups, of which most have nothing to do. If the store sends a hint for each new
// event, a group that has finished everything needs no polling until then.

// QuietFinder is a [Notifier] and a [DueFinder] that can tell which groups need no polling. Without it, a process polls all its groups that
// wait, which costs much if they are thousands.
type QuietFinder interface {
	// FindQuiet returns those of the groups that exist and have finished all events of their stream. It may leave some out. HasHints
	// is true if the store now hears of the events that other processes append. The list of groups may be empty.
	FindQuiet(ctx context.Context, groups []GroupName) (quiet []GroupName, hasHints bool, err error)
}
