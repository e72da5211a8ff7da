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

// spreadAfter is how long a group must be due at every poll to get a delay. It keeps the extra fetch rare on a stream
// whose events come and go.
const spreadAfter = 3 * time.Second

// dueGroup is a group that the last poll found due.
type dueGroup struct {
	dueFor      time.Duration // the sum of the intervals in a row after which it was due
	delay       time.Duration // when to wake it after a poll, if positive
	wakesAtOnce bool          // whether to wake it right after the poll, which is in addition to the delay
}

// spreadWakeUps returns the state of the groups that are due now, given the result for the previous poll.
func spreadWakeUps(due []store.GroupName, previous map[store.GroupName]dueGroup, interval time.Duration) map[store.GroupName]dueGroup {
	span := interval * 3 / 4 // leaves time for the last group to fetch before the next poll
	groups := make(map[store.GroupName]dueGroup, len(due))
	for i, name := range slices.SortedFunc(slices.Values(due), compareGroups) {
		g := previous[name]
		if g.delay > span { // the interval has become shorter
			g = dueGroup{}
		}
		g.wakesAtOnce = g.delay == 0
		wasDueFor := g.dueFor
		g.dueFor += interval
		if wasDueFor < spreadAfter && g.dueFor >= spreadAfter {
			g.delay = span / time.Duration(len(due)) * time.Duration(i)
		}
		groups[name] = g
	}
	return groups
}

func compareGroups(a, b store.GroupName) int {
	return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Group, b.Group))
}
