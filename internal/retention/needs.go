package retention

import "slices"

// Group describes the progress of a consumer group. Callers omit abandoned groups.
type Group struct {
	Name       string
	Partitions []Progress
}

// Progress says how far a group has got in one partition.
type Progress struct {
	Frontier int64 // the committed offset: all events up to here are finished
	Cursor   int64 // the last event that the group has reached
	Open     int64 // how many events it has reached but not finished
}

// Needs says which events a stream's groups still need.
type Needs struct {
	groups  []Group
	Reached []int64  // per partition, the last event that a trim may remove
	heldBy  []string // per partition, the group that needs the event after Reached, or ""
}

// FindNeeds works out how far each partition may be trimmed, given each partition's last sequence number. If passesOpen
// is false, the trim must stop at the lowest committed offset instead of going past open events.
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

// HasGrownSince reports whether a group may now need events that it did not need before, as happens after a seek or
// replay.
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

func (n *Needs) sumUp(partition int) (frontier, open int64) {
	frontier = n.Reached[partition]
	for i := range n.groups {
		progress := &n.groups[i].Partitions[partition]
		frontier = min(frontier, progress.Frontier)
		open += progress.Open
	}
	return frontier, open
}
