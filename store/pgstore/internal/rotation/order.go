package rotation

import (
	"cmp"
	"maps"
	"slices"
)

// This file is consistent hashing. Each member has a place on a ring, and a ticket chooses where to begin. Consecutive
// tickets begin far from each other, so a burst does not call members that are busy with the one before.

const (
	goldenRatio = 0x9e3779b97f4a7c15 // as a fraction of the ring
	// ticketsPerRing is how long the places last. Their gaps are uneven, and new places even out the work.
	ticketsPerRing = 16
)

// sortMembers returns the IDs of this member and its peers, in the order in which the ticket calls them.
func (m *Member) sortMembers(ticket uint64) []uint64 {
	ids := slices.AppendSeq([]uint64{m.self.ID}, maps.Keys(m.peers))
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(measureDistance(ticket, a), measureDistance(ticket, b)) })
	return ids
}

// measureDistance must be the same in all releases, or their processes would wait for each other.
func measureDistance(ticket, id uint64) uint64 {
	place := id ^ ticket/ticketsPerRing
	for range 2 {
		place *= goldenRatio
		place ^= place >> 32
	}
	return place - ticket*goldenRatio
}
