package rotation

import (
	"cmp"
	"maps"
	"slices"
)

// A notification's number, its ticket, decides by consistent hashing which members (processes) wake. Each member has a
// position on a ring, and the ticket decides where to start. Consecutive tickets start far apart, so that a burst
// doesn't wake members that are still busy with the previous ticket.

const (
	goldenRatio = 0x9e3779b97f4a7c15 // as a fraction of the ring
	// ticketsPerRing is how often the unevenly spaced positions are reshuffled to even out the work.
	ticketsPerRing = 16
)

// sortMembers returns all members' IDs in the order that the ticket calls them.
func (m *Member) sortMembers(ticket uint64) []uint64 {
	ids := slices.AppendSeq([]uint64{m.self.ID}, maps.Keys(m.peers))
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(measureDistance(ticket, a), measureDistance(ticket, b)) })
	return ids
}

// measureDistance must be the same in all processes, or they would disagree on the order and each wait for another.
func measureDistance(ticket, id uint64) uint64 {
	position := id ^ ticket/ticketsPerRing
	for range 2 {
		position *= goldenRatio
		position ^= position >> 32
	}
	return position - ticket*goldenRatio
}
