// Package suspects decides when a process handles events that may have crashed it.
//
// A suspect is an event whose lease has expired twice, which makes it a possible poison message. We can't see why a
// process died, but if it dies while handling only that event, the event is to blame. A process therefore isolates
// suspects: its consumers stop fetching, their handlers finish, and one consumer handles the suspects one at a time.
//
//	state     what happens                                               next state
//	working   suspects are found, outside a cooldown                     emptying
//	emptying  the process has no leases, or has waited for 10 seconds    handling; working if no suspect is left
//	emptying  the process must yield, or is in a cooldown                working
//	handling  the suspect is settled                                     emptying; working after 2 seconds of suspects
//	handling  the suspect has run for a minute, or a second if yielding  working, while its handler continues
//
// After a series of kills, every process has suspects. To keep ordinary work moving, each isolation is followed by a
// cooldown, and a process yields (ends its isolation early) if its peers seem to have stopped too (standstill.go).
//
// TestRandomIsolations checks that no other consumer in the process fetches during an isolation, and that every
// isolation ends.
//
// The package has no I/O, clock, lock or goroutine. The caller passes in the time, and does what [Consumer.Next]
// returns. One lock must guard a [Process] and all its consumers.
package suspects

import (
	"math/rand/v2"
	"time"
)

const (
	// emptyingTime is how long a process waits for its handlers to finish before it starts a suspect anyway,
	// because one of them might hang forever.
	emptyingTime = 10 * time.Second
	// maxAloneTime is how long a suspect may keep its process from other work.
	maxAloneTime = time.Minute
	// minAloneTime is how long a suspect runs alone even if its process yields.
	minAloneTime = time.Second
	// isolationTime is how long an isolation keeps starting new suspects.
	isolationTime = 2 * time.Second
	// A cooldown lasts cooldownFactor times as long as the isolation, up to maxAloneTime. This limits suspects to about
	// a quarter of a process's time (TestSuspectsTakeTurnsWithOtherWork).
	cooldownFactor = 3
	// PollTime is how often a consumer checks on the other consumers in its process.
	PollTime = 10 * time.Millisecond
)

// Process is the state shared by a process's consumers. The zero value is ready to use.
type Process struct {
	isolating    *Consumer // nil if all consumers may fetch
	since        time.Time // when the isolation started
	cooldownEnds time.Time
	yields       yields
}

// EndCooldown lets the next isolation start immediately. Call it if the process has nothing else to do.
func (p *Process) EndCooldown() { p.cooldownEnds = time.Time{} }

// Reset clears the state. Call it when the last consumer has stopped.
func (p *Process) Reset() { *p = Process{} }

type state int

const (
	working  state = iota // fetching as usual
	emptying              // waiting for the process's handlers to finish
	handling              // a handler is running a suspect
)

// Consumer is the state of one consumer or rheo.Receiver.
type Consumer struct {
	process     *Process
	random      *rand.Rand
	state       state
	hasSuspects bool
	isolation   // reset by Stop
}

// isolation is a consumer's state from when it stops fetching until it resumes.
type isolation struct {
	hasFetched bool      // the first suspect has been requested
	end        time.Time // isolationTime after that request, so that waiting for handlers doesn't count
	aloneSince time.Time // when the current suspect started
	watch      watch
}

// NewConsumer returns the state for a new consumer in p.
func NewConsumer(p *Process, random *rand.Rand) *Consumer {
	return &Consumer{process: p, random: random}
}

// Status describes the handlers and leases of the consumer and its process.
type Status struct {
	HasFreeHandler bool
	IsProcessEmpty bool // no consumer in the process holds leases or is about to
	HasSuspect     bool // the last suspect is not settled yet
}

// Action says what a consumer does next.
type Action int

const (
	// Work means to fetch as usual.
	Work Action = iota
	// Wait means to fetch nothing. Ask again when a lease has ended or a handler is free.
	Wait
	// MakeRoom means to release unstarted events.
	MakeRoom
	// FetchSuspect means to fetch one suspect, pass it to a handler, and call [Consumer.Fetched].
	FetchSuspect
	// EndAlone means to tell the store that the suspect is no longer alone, and then call [Consumer.Stop]. Once other
	// work resumes, a crash no longer proves that the suspect caused it.
	EndAlone
	// PollGroups means to read the progress of the process's groups, and call [Consumer.NoteProgress].
	PollGroups
)

// Step says what to do next. For Work and Wait, a nonzero Until is the latest time to ask again.
type Step struct {
	Action Action
	Until  time.Time
}

// MayFetch returns false while another consumer in the process is isolating suspects.
func (c *Consumer) MayFetch() bool { return c.process.isolating == nil || c.process.isolating == c }

// HasSuspects reports whether the consumer knows of suspects. If not, [Consumer.Next] needs no status.
func (c *Consumer) HasSuspects() bool { return c.hasSuspects }

// Found records that a fetch reported suspects. It returns true if their isolation starts now.
func (c *Consumer) Found(now time.Time) (beginsNow bool) {
	isNews := !c.hasSuspects
	c.hasSuspects = true
	return isNews && !now.Before(c.process.cooldownEnds)
}

// Next returns what to do now.
func (c *Consumer) Next(status Status, now time.Time) Step {
	switch c.state {
	case emptying:
		return c.waitUntilEmpty(status, now)
	case handling:
		return c.waitForSuspect(status, now)
	}
	switch {
	case !c.hasSuspects:
		return Step{Action: Work}
	case now.Before(c.process.cooldownEnds):
		return Step{Action: Work, Until: c.process.cooldownEnds}
	}
	c.state = emptying
	return Step{Action: MakeRoom}
}

func (c *Consumer) waitUntilEmpty(status Status, now time.Time) Step {
	p := c.process
	// Waiting for a free handler may take long, so let the other consumers continue.
	if !status.HasFreeHandler {
		c.freeProcess(now)
	}
	if c.watch.mustYield || now.Before(p.cooldownEnds) { // another consumer may have started the cooldown
		c.Stop(now)
		return Step{Action: Work, Until: p.cooldownEnds}
	}
	if !status.HasFreeHandler {
		return Step{Action: Wait, Until: now.Add(time.Second)}
	}
	c.watch.begin(now)
	if p.isolating == nil {
		p.isolating = c
		p.since = now
	}
	isEmptyEnough := status.IsProcessEmpty || now.Sub(p.since) >= emptyingTime
	if p.isolating != c || !isEmptyEnough {
		return c.waitOrPoll(now.Add(PollTime), now)
	}
	if !c.hasFetched {
		c.hasFetched = true
		c.end = now.Add(isolationTime)
	}
	return Step{Action: FetchSuspect}
}

// Fetched records whether [FetchSuspect] returned a suspect. If not, the isolation ends, and an ordinary fetch will
// report any suspects that remain.
func (c *Consumer) Fetched(hasSuspect bool, now time.Time) {
	if !hasSuspect {
		c.hasSuspects = false
		c.Stop(now)
		return
	}
	c.state = handling
	c.aloneSince = now
}

func (c *Consumer) waitForSuspect(status Status, now time.Time) Step {
	if !status.HasSuspect {
		c.state = emptying
		if now.After(c.end) {
			c.Stop(now)
		}
		return c.Next(status, now)
	}
	longest := maxAloneTime
	if c.watch.mustYield {
		longest = minAloneTime
	}
	if end := c.aloneSince.Add(longest); now.Before(end) {
		return c.waitOrPoll(end, now)
	}
	// If we aren't yielding, this suspect has taken a minute. The store hides the remaining suspects from other
	// processes for only 30 seconds (ledger.SuspectDelay), so they have probably been taken by now.
	if !c.watch.mustYield {
		c.hasSuspects = false
	}
	return Step{Action: EndAlone}
}

// Stop ends the consumer's isolation, if it has one.
func (c *Consumer) Stop(now time.Time) {
	c.freeProcess(now)
	c.state = working
	c.isolation = isolation{}
}

// freeProcess lets the other consumers fetch again, and starts the cooldown.
func (c *Consumer) freeProcess(now time.Time) {
	p := c.process
	if p.isolating != c {
		return
	}
	p.isolating = nil
	p.cooldownEnds = now.Add(min(cooldownFactor*now.Sub(p.since), maxAloneTime))
	p.yields.noteIsolationEnd(c.watch.mustYield, now)
}
