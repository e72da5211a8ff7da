package suspects

import "time"

// Processes do not agree on their isolations, so all of them could stop at once. Therefore a process looks twice at its groups in the first
// second of an isolation. If others have leases, new events wait, and nobody has fetched any between the looks, then all have stopped. The
// process that notices it first yields: it goes back to its other work.

// lookDelay is the time until the first look. The second follows after one to three times as long, so that processes look at different times.
const lookDelay = 250 * time.Millisecond

// Progress has the result of one look at a group.
type Progress struct {
	Fetched   int64 // the sum of the cursors
	HasNew    bool  // events wait that nobody has fetched
	HasOthers bool  // other processes have leases
}

// watch looks for a standstill during one isolation.
type watch struct {
	isBegun   bool
	nextLook  time.Time // zero if there is none
	looks     int
	first     map[string]Progress
	mustYield bool
}

func (w *watch) begin(now time.Time) {
	if !w.isBegun {
		w.isBegun = true
		w.nextLook = now.Add(lookDelay)
	}
}

// waitOrLook returns a look if one is due, and otherwise a wait that ends in time for the next one.
func (c *Consumer) waitOrLook(until, now time.Time) Step {
	next := c.watch.nextLook
	switch {
	case next.IsZero():
		return Step{Action: Wait, Until: until}
	case now.Before(next) && until.Before(next):
		return Step{Action: Wait, Until: until}
	case now.Before(next):
		return Step{Action: Wait, Until: next}
	case c.mayYield(now):
		return Step{Action: Look}
	}
	c.Looked(nil, now)
	return c.waitOrLook(until, now)
}

// mayYield is false if the process has yielded for aloneTime without a whole isolation. Other processes may be so slow that they only seem
// to have stopped.
func (c *Consumer) mayYield(now time.Time) bool {
	p := c.process
	return p.isolating == c && (p.yieldsSince.IsZero() || now.Sub(p.yieldsSince) < aloneTime)
}

// Looked notes the progress of the process's groups, each under a name of its own. Leave out those that could not be read.
func (c *Consumer) Looked(groups map[string]Progress, now time.Time) {
	w := &c.watch
	w.looks++
	if w.looks == 1 {
		w.first = groups
		w.nextLook = now.Add(lookDelay + time.Duration(c.random.Int64N(int64(2*lookDelay))))
		return
	}
	w.nextLook = time.Time{}
	for name, second := range groups {
		first := w.first[name]
		if first.HasNew && second.Fetched <= first.Fetched && (first.HasOthers || second.HasOthers) {
			w.mustYield = true
		}
	}
}
