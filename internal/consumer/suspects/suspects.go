// Package suspects decides when a process handles events that may have crashed it.
//
// A suspect is an event whose lease has expired twice, as it does after a crash. It may be a poison message. Nobody can see why a process has
// ended. But if a process ends while it handles that event and nothing else, the event is the reason, and no other event is blamed. So a process
// that finds suspects isolates them: none of its consumers fetches, their handlers finish, and then one consumer handles suspects one by one.
//
//	state     what happens                                               next state
//	working   suspects are found, and no cooldown lasts                  emptying
//	emptying  the process has no leases, or has waited for 10 seconds    handling; working if no suspect is left
//	emptying  the process must yield, or has a cooldown                  working
//	handling  the suspect is settled                                     emptying; working after 2 seconds of suspects
//	handling  the suspect has taken a minute, or a second in a yield     working, while its handler goes on
//
// After a series of kills, every process has suspects. So an isolation is followed by a cooldown: after 2 seconds, the process does its other work
// for 6. If all processes isolated at once, nobody would fetch. So a process yields (ends its isolation early) if the others seem to have
// stopped fetching, too (standstill.go).
//
// A change must keep that no other consumer of the process may fetch beside a suspect, and that every isolation ends (TestRandomIsolations).
//
// The package has no I/O, no clock, no lock and no goroutine. The caller passes the time, and does what [Consumer.Next] returns. One lock
// must guard a [Process] and all its consumers.
package suspects

import (
	"math/rand/v2"
	"time"
)

const (
	// emptyingTime is how long a process waits for its handlers to finish. Then a suspect begins beside those that still work.
	emptyingTime = 10 * time.Second
	// maxAloneTime is how long a suspect may keep its process from other work.
	maxAloneTime = time.Minute
	// minAloneTime is how long a suspect stays alone even if its process yields.
	minAloneTime = time.Second
	// isolationTime is the time after which an isolation begins no further suspect.
	isolationTime = 2 * time.Second
	// cooldownFactor times the length of an isolation is the length of its cooldown, up to maxAloneTime.
	// Even many suspects then take only about a quarter of a process's time, and do not starve the other events (TestSuspectsTakeTurnsWithOtherWork).
	cooldownFactor = 3
	// PollTime is how often a consumer checks whether the other consumers of its process have changed.
	PollTime = 10 * time.Millisecond
)

// Process has the state that the consumers of one process share. The zero value is ready.
type Process struct {
	isolating    *Consumer // nil if all consumers may fetch
	since        time.Time // when that isolation began
	cooldownEnds time.Time // when the next isolation may begin
	yields       yields
}

// EndCooldown lets the next isolation begin at once. Call it if the process has nothing else to do.
func (p *Process) EndCooldown() { p.cooldownEnds = time.Time{} }

// Reset forgets the past. Call it when the last consumer has stopped.
func (p *Process) Reset() { *p = Process{} }

type state int

const (
	working  state = iota // it fetches as usual
	emptying              // it waits until it may fetch a suspect
	handling              // a handler has a suspect
)

// Consumer has the state of one consumer, or of one rheo.Receiver, whose user pulls the events.
type Consumer struct {
	process     *Process
	random      *rand.Rand
	state       state
	hasSuspects bool // a fetch has reported some
	isolation        // Stop resets it
}

// isolation has the state of a consumer from the time at which it stops fetching until it goes on.
type isolation struct {
	hasFetched bool      // it has asked for its first suspect
	end        time.Time // isolationTime after that, so that slow emptying does not use the time up
	aloneSince time.Time // when the present suspect began
	watch      watch     // sets mustYield if the other processes have stopped fetching (standstill.go)
}

// NewConsumer returns a consumer of the process that has found no suspects.
func NewConsumer(p *Process, random *rand.Rand) *Consumer {
	return &Consumer{process: p, random: random}
}

// Status tells the rules about the handlers and leases of the consumer and its process.
type Status struct {
	HasFreeHandler bool
	IsProcessEmpty bool // no consumer of the process has leases, or is about to get some
	HasSuspect     bool // the last suspect is not settled yet
}

// Action says what a consumer does next.
type Action int

const (
	// Work means to fetch as usual.
	Work Action = iota
	// Wait means to fetch nothing. Ask again when a lease has ended or a handler is free.
	Wait
	// MakeRoom means to give back the events that no handler has begun.
	MakeRoom
	// FetchSuspect means to fetch one suspect, pass it to a handler, and call [Consumer.Fetched].
	FetchSuspect
	// EndAlone means to tell the store that the suspect is no longer alone, and then to call [Consumer.Stop].
	// Other work resumes, so a crash no longer proves that the suspect is the reason.
	EndAlone
	// PollGroups means to read how far the groups of the process have fetched, and call [Consumer.NoteProgress]. That decides whether to yield.
	PollGroups
)

// Step says what to do next. For Work and Wait, Until is when to ask again at the latest; it is zero if the time does not matter.
type Step struct {
	Action Action
	Until  time.Time
}

// MayFetch reports whether no other consumer of the process isolates suspects.
func (c *Consumer) MayFetch() bool { return c.process.isolating == nil || c.process.isolating == c }

// HasSuspects reports whether the consumer knows of suspects. Otherwise [Consumer.Next] needs no status.
func (c *Consumer) HasSuspects() bool { return c.hasSuspects }

// Found notes that a fetch has reported suspects. It returns true if their isolation begins now.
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
	if !status.HasFreeHandler { // this may take long, so the other consumers go on; if they had stopped, a cooldown begins
		c.freeProcess(now)
	}
	if c.watch.mustYield || now.Before(p.cooldownEnds) { // the cooldown may be from another consumer of the process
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

// Fetched notes whether [FetchSuspect] has brought a suspect. If not, the consumer forgets them: an ordinary fetch finds those that are left.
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
	// Without a yield, this suspect has taken a minute. The store hides the remaining suspects from other processes for only 30 seconds
	// (ledger.SuspectDelay). Those processes probably have them by now, so the consumer forgets them.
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

// freeProcess lets the other consumers fetch again, and begins the cooldown.
func (c *Consumer) freeProcess(now time.Time) {
	p := c.process
	if p.isolating != c {
		return
	}
	p.isolating = nil
	p.cooldownEnds = now.Add(min(cooldownFactor*now.Sub(p.since), maxAloneTime))
	p.yields.noteIsolationEnd(c.watch.mustYield, now)
}
