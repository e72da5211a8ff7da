package store

import "context"

// Retention removes old events from the log, but a group may still have one of them as a dead letter. Trim then keeps a
// copy of the event beside the log. If a customer asks to be erased a year later, that copy must be found, too.
// KeptFinder finds it by ID or key, without reading all dead letters.

// KeptFinder is a store that can search the copies that Trim has kept for groups, and has an index of its log by ID. Without it, an erasure or a
// search for one dead letter reads all dead letters.
type KeptFinder interface {
	// FindKept returns the places of up to r.Limit copies that the request selects, in any order.
	FindKept(ctx context.Context, r KeptRequest) ([]Place, error)
}

// KeptRequest selects the copies that have one of the IDs, or one of the keys. Exactly one of the lists is empty.
type KeptRequest struct {
	Stream    string
	IDs, Keys []string
	Limit     int
}

// Place names an event of a stream.
type Place struct {
	Partition int
	Sequence  int64
}
