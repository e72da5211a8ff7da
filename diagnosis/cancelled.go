package diagnosis

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// dropCancelled returns the state as it will be once the cancelled jobs have been skipped. We don't know what each of them
// is waiting for, so all kinds of waiting events shrink in proportion.
func (s *State) dropCancelled() *State {
	if s.Cancelled <= 0 {
		return s
	}
	rest := *s
	g := &rest.Group
	before := g.Unfinished - g.InFlight
	g.Unfinished = max(g.Unfinished-s.Cancelled, 0)
	g.InFlight = min(g.InFlight, g.Unfinished)
	after := g.Unfinished - g.InFlight

	counts := []*int64{&g.NotReached, &g.Ready, &g.WaitingForTime, &g.WaitingForKey, &g.Claimable, &g.Retrying, &g.Behind, &g.PutOff}
	g.Partitions = slices.Clone(g.Partitions)
	for i := range g.Partitions {
		counts = append(counts, &g.Partitions[i].NotReached, &g.Partitions[i].Retrying)
	}
	for _, n := range counts {
		*n = takeShare(*n, after, before)
	}
	if after == 0 {
		rest.Pending = slices.DeleteFunc(slices.Clone(s.Pending), func(e rheo.PendingEvent) bool { return e.Consumer == "" })
		rest.laterPending = nil
		rest.NotReached = nil
	}
	if g.Unfinished == 0 {
		g.OldestUnfinished = time.Time{}
	}
	return &rest
}
