package suspects

import "time"

// During an isolation, a process stops fetching, so that it can handle suspects (possible poison messages) one at a time. Processes do not
// coordinate their isolations, so all of them could stop fetching at once. This file detects such a standstill.
//
// A process polls its groups twice in the first second of an isolation. It assumes a standstill if other processes have leases, new events
// wait, and no cursor has moved between the polls. The first process to notice yields: it ends its isolation early, and fetches again.
// This watch must never lengthen an isolation, and suspects must still be handled (TestSuspectsDoNotStopAllProcesses).

// pollDelay is the time until the first poll. The second follows after one to three times as long, so that processes poll at different times.
const pollDelay = 250 * time.Millisecond

// Progress has the result of one poll of a group.
type Progress struct {
	Fetched   int64 // the sum of the cursors: how far each partition was fetched
	HasNew    bool  // events wait that nobody has fetched
	HasOthers bool  // other processes have leases
}

// watch looks for a standstill during one isolation.
type watch struct {
	phase     watchPhase
	nextPoll  time.Time
	first     map[string]Progress // the result of the first poll, by group
	mustYield bool                // the second poll has shown a standstill, so Consumer.Next ends the isolation early
}

// watchPhase moves through its values in this order, and begins anew with each isolation.
type watchPhase int

const (
	notBegun watchPhase = iota
	beforeFirstPoll
	beforeSecondPoll
	finished
)

// begin does nothing if the watch has begun.
func (w *watch) begin(now time.Time) {
	if w.phase == notBegun {
		w.phase = beforeFirstPoll
		w.nextPoll = now.Add(pollDelay)
	}
}

// waitOrPoll is the answer of Consumer.Next while an isolation waits for the process's handlers or for a suspect. It returns a poll if one is due,
// whose result goes to NoteProgress. Otherwise it returns a wait until the given time, or until the next poll if that is earlier.
func (c *Consumer) waitOrPoll(until, now time.Time) Step {
	w := &c.watch
	hasPollsLeft := w.phase == beforeFirstPoll || w.phase == beforeSecondPoll
	switch {
	case !hasPollsLeft:
		return Step{Action: Wait, Until: until}
	case now.Before(w.nextPoll):
		if w.nextPoll.Before(until) {
			until = w.nextPoll
		}
		return Step{Action: Wait, Until: until}
	case c.mayYield(now):
		return Step{Action: PollGroups}
	}
	c.NoteProgress(nil, now) // the result could not end the isolation, so go on as if the poll had failed
	return c.waitOrPoll(until, now)
}

// yields remembers for how long a process has ended its isolations early.
type yields struct {
	hasYielded bool      // in its last isolation
	since      time.Time // and in all since then
}

func (y *yields) noteIsolationEnd(hasYielded bool, now time.Time) {
	if hasYielded && !y.hasYielded {
		y.since = now
	}
	y.hasYielded = hasYielded
}

// mayYield reports whether the consumer may end the isolation of its process early. It may not once the process has cut every isolation short for a
// minute. Other processes may be so slow that they only seem to have stopped, and the suspects must not starve (TestSuspectBesideSlowProcess).
func (c *Consumer) mayYield(now time.Time) bool {
	p := c.process
	hasYieldedLong := p.yields.hasYielded && now.Sub(p.yields.since) >= maxAloneTime // one minute
	// A process may have several consumers. Only the one that runs the isolation may end it.
	return p.isolating == c && !hasYieldedLong
}

// NoteProgress notes the progress of the process's groups, each under a name of its own. Leave out those that could not be read.
func (c *Consumer) NoteProgress(groups map[string]Progress, now time.Time) {
	w := &c.watch
	if w.phase == beforeFirstPoll {
		w.phase = beforeSecondPoll
		w.first = groups
		jitter := time.Duration(c.random.Int64N(int64(2 * pollDelay)))
		w.nextPoll = now.Add(pollDelay + jitter)
		return
	}
	w.phase = finished
	for name, second := range groups {
		if isStandstill(w.first[name], second) {
			w.mustYield = true
		}
	}
}

// isStandstill reports whether other processes have left new events unfetched between two polls.
func isStandstill(first, second Progress) bool {
	hasOthers := first.HasOthers || second.HasOthers
	return hasOthers && first.HasNew && second.Fetched <= first.Fetched
}
