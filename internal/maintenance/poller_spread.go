package maintenance

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// On a busy stream, every group that wants few of the events is due at every poll, just to skip the others. If they all
// fetched at once, they would hold up the busy group's calls. Each of them therefore gets its own delay after the poll.
//
// A poll doesn't say why a group is due, so the delay must not make a retry or an expired lease wait any longer
// (TestSpreadDelaysNoWork). With polls at whole seconds, a group that stays due and gets a delay of 0.4 s is woken at
//
//	1.0   2.0   3.0 and 3.4   4.4   5.4 ...
//
// No gap is longer than the poll interval. The price is one extra fetch.

// spreadAfter is the number of polls in a row at which a group must be due to get a delay. A lower one would make the
// extra fetch common on streams with about one event per poll.
const spreadAfter = 3

// dueGroup is a group that the last poll found due.
type dueGroup struct {
	polls int           // how many polls in a row have found it due
	delay time.Duration // when to wake it after a poll, if positive
}

// wakesAtOnce reports whether the group is woken right after the poll, in addition to any delayed wake-up.
func (g dueGroup) wakesAtOnce() bool { return g.delay == 0 || g.polls == spreadAfter }

// spreadWakeUps returns the state of the groups that are due now, given the result for the previous poll.
func spreadWakeUps(due []store.GroupName, previous map[store.GroupName]dueGroup, interval time.Duration) map[store.GroupName]dueGroup {
	span := interval * 3 / 4 // leaves time for the last group to fetch before the next poll
	groups := make(map[store.GroupName]dueGroup, len(due))
	for i, name := range slices.SortedFunc(slices.Values(due), compareGroups) {
		g := previous[name]
		if g.delay > span { // the interval has become shorter
			g = dueGroup{}
		}
		g.polls++
		if g.polls == spreadAfter {
			g.delay = span / time.Duration(len(due)) * time.Duration(i)
		}
		groups[name] = g
	}
	return groups
}

func compareGroups(a, b store.GroupName) int {
	return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Group, b.Group))
}
