package store

import "context"

// When retention removes an event that a group still needs, because it is unfinished or a dead letter, Trim retains a
// copy. An erasure must find these copies too, even years later.

// KeptCounter is an optional interface for a store that can count the copies that Trim has retained for groups.
// Without it, rheo.StreamInfo.Kept is 0.
//
// When Trim removes fewer events than its limit, it must also check at least the next [KeptPerTrim] copies, and remove
// those that no group needs. Rheo uses the number of copies to work out how many calls to Trim it takes to check every
// copy.
type KeptCounter interface {
	// CountKept returns the number of retained copies, including those that upcoming trims will remove.
	CountKept(ctx context.Context, stream string) (int64, error)
}

// KeptPerTrim is the minimum number of copies that a Trim checks; see [KeptCounter].
const KeptPerTrim = 1000

// KeptFinder is an optional interface for a store that indexes its log by ID and can search the copies that Trim has
// retained. Without it, an erasure scans every copy, and looking up one dead letter scans all dead letters.
type KeptFinder interface {
	// FindKept returns the positions of up to r.Limit matching copies, in any order.
	FindKept(ctx context.Context, r KeptRequest) ([]Place, error)
}

// KeptRequest selects retained copies by ID or by key. Exactly one of the two lists is non-empty.
type KeptRequest struct {
	Stream    string
	IDs, Keys []string
	Limit     int
}

// Place identifies an event in a stream by its partition and sequence number.
type Place struct {
	Partition int
	Sequence  int64
}
