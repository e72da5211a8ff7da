package retention

import "slices"

// Group is a group that is not abandoned.
type Group struct {
	Name       string
	Partitions []Progress
}

// Progress says how far a group is in one partition.
type Progress struct {
	Frontier int64 // all events up to it are finished
	Cursor   int64 // the last event that the group has had
	Open     int64 // the number of open events
}

// Needs says which events the groups of a stream still need.
type Needs struct {
	groups  []Group
	Reached []int64  // the last event of each partition that a trim may pass
	heldBy  []string // the group that has not reached the next one; empty if there is none
}

// FindNeeds takes the last sequence of each partition. Without passesOpen, a trim stops at the lowest frontier.
func FindNeeds(groups []Group, last []int64, passesOpen bool) Needs {
	needs := Needs{groups: groups, Reached: slices.Clone(last), heldBy: make([]string, len(last))}
	for _, g := range groups {
		for p, progress := range g.Partitions {
			reached := progress.Frontier
			finishedLater := progress.Cursor - progress.Frontier - progress.Open
			if passesOpen && finishedLater >= eventsPerCopy-1 {
				reached = progress.Cursor
			}
			if reached < needs.Reached[p] {
				needs.Reached[p] = reached
				needs.heldBy[p] = g.Name
			}
		}
	}
	return needs
}

// HasGrownSince reports whether a group may need events that it did not need before, as after a seek or a replay.
func (n *Needs) HasGrownSince(before *Needs) bool {
	for p := range n.Reached {
		frontier, open := n.sumUp(p)
		frontierBefore, openBefore := before.sumUp(p)
		if n.Reached[p] < before.Reached[p] || frontier < frontierBefore || open > openBefore+Step {
			return true
		}
	}
	return false
}

// sumUp returns the lowest frontier in a partition, and the sum of the groups' open events.
func (n *Needs) sumUp(partition int) (frontier, open int64) {
	frontier = n.Reached[partition]
	for i := range n.groups {
		progress := &n.groups[i].Partitions[partition]
		frontier = min(frontier, progress.Frontier)
		open += progress.Open
	}
	return frontier, open
}
