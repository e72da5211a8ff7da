package suspects

import "time"

// A process stops fetching while it isolates suspects (possible poison messages). Processes don't coordinate, so they
// could all stop at once. This file detects such a standstill.
//
// A process polls its groups twice early in an isolation. It assumes a standstill if other processes hold leases, new
// events are waiting, and no cursor moved between the polls. It then yields: it ends the isolation early and resumes
// fetching. This must never lengthen an isolation or starve the suspects (TestSuspectsDoNotStopAllProcesses).

// pollDelay is the time until the first poll. The second follows after one to three times as long, as jitter.
const pollDelay = 250 * time.Millisecond

// Progress is the result of polling a group.
type Progress struct {
	Fetched   int64 // sum of the partitions' cursors
	HasNew    bool  // unfetched events are waiting
	HasOthers bool  // other processes hold leases
}

// watch looks for a standstill during one isolation.
type watch struct {
	phase     watchPhase
	nextPoll  time.Time
	first     map[string]Progress // result of the first poll, by group
	mustYield bool                // the second poll showed a standstill
}

// watchPhase advances through these values once per isolation.
type watchPhase int

const (
	notBegun watchPhase = iota
	beforeFirstPoll
	beforeSecondPoll
	finished
)

func (w *watch) begin(now time.Time) {
	if w.phase == notBegun {
		w.phase = beforeFirstPoll
		w.nextPoll = now.Add(pollDelay)
	}
}

// waitOrPoll returns a poll if one is due. Otherwise it returns a wait until the given time or the next poll, whichever
// is earlier.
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
	c.NoteProgress(nil, now) // the result couldn't end the isolation, so skip the poll
	return c.waitOrPoll(until, now)
}

// yields tracks how long a process has been ending its isolations early.
type yields struct {
	hasYielded bool      // the last isolation ended early
	since      time.Time // every isolation since this time ended early
}

func (y *yields) noteIsolationEnd(hasYielded bool, now time.Time) {
	if hasYielded && !y.hasYielded {
		y.since = now
	}
	y.hasYielded = hasYielded
}

// mayYield reports whether the consumer may end the isolation early. A process stops yielding after a minute of doing
// so, because its peers may merely be slow, and the suspects must not starve (TestSuspectBesideSlowProcess).
func (c *Consumer) mayYield(now time.Time) bool {
	p := c.process
	hasYieldedLong := p.yields.hasYielded && now.Sub(p.yields.since) >= maxAloneTime
	// Only the consumer that started the isolation may end it.
	return p.isolating == c && !hasYieldedLong
}

// NoteProgress records a poll of the process's groups, keyed by unique names. Omit groups that couldn't be read.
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
