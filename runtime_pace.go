package rheo

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
)

// pace makes the calls of a consumer fewer and larger while other processes compete with it. The store lets them change a partition one after the
// other, so more calls would only make their queue longer. The time that calls take shows how long that queue is.
//
// For example, if a fetch takes 60 ms and there is a backlog, the consumer holds what its handlers will begin in 300 ms, and not in 100 ms. If a
// settlement takes 60 ms, the next one follows 800 ms later. A consumer that is alone changes nothing.
type pace struct {
	mu          sync.Mutex
	sharedUntil time.Time  // other processes compete until then, unless a fetch meets them again
	hasBacklog  bool       // a fetch has got all that it has asked for, and none since was empty
	fetchTime   recentTime // of recent fetches that found events
	settleTime  recentTime
}

const (
	// An event may wait in the process for a handler for usualAhead. While others compete, it is liveAhead, because their handlers may be free.
	// With a backlog it is then the time of aheadFetches fetches, from backlogAhead to maxAhead.
	usualAhead   = 100 * time.Millisecond
	liveAhead    = 20 * time.Millisecond
	maxAhead     = 3 * time.Second
	backlogAhead = 250 * time.Millisecond
	aheadFetches = 5

	// The settler rests restFactor times as long as its calls take beyond quickCall, and at most for maxRest.
	quickCall  = 10 * time.Millisecond
	maxRest    = 1500 * time.Millisecond
	restFactor = 16

	sharedTime = 5 * time.Second
)

// recentTime estimates how long a call takes. It rises at once, because a queue grows fast, and it falls slowly. A single slow call may be
// chance, so it counts half.
type recentTime struct {
	estimate, last time.Duration
}

func (t *recentTime) add(took time.Duration) {
	counted := max(min(took, t.last), took/2)
	t.last = took
	t.estimate = max(counted, t.estimate-(t.estimate-counted)/4)
}

// noteFetch notes a fetch that has asked for so many events, and has leased so many.
func (p *pace) noteFetch(wanted, leased int, report *store.FetchReport, took time.Duration) {
	found := leased + int(report.Skipped)
	p.mu.Lock()
	defer p.mu.Unlock()
	if report.IsShared {
		p.sharedUntil = time.Now().Add(sharedTime + aheadFetches*took)
	}
	if found == 0 || report.IsNearEnd {
		p.hasBacklog = false
	} else if found >= wanted {
		p.hasBacklog = true
	}
	if found > 0 {
		p.fetchTime.add(took)
	}
}

func (p *pace) noteSettle(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settleTime.add(took)
}

// aheadTime returns how long an event may wait in this process for a handler.
func (p *pace) aheadTime() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case time.Now().After(p.sharedUntil):
		return usualAhead
	case !p.hasBacklog:
		return liveAhead
	}
	return min(max(aheadFetches*p.fetchTime.estimate, backlogAhead), maxAhead)
}

// patience says when a consumer gives back events that wait for its handlers, because these have become slower.
type patience struct {
	// forMany is how long events may wait if more than one waits for each handler.
	forMany time.Duration
	// forFew is how long they may wait otherwise.
	forFew time.Duration
}

// choosePatience returns one second for a consumer that is alone. While others compete, giving back costs two more calls in their queue,
// and their handlers are probably slow, too. So the consumer soon gives back what it has hoarded, but keeps the next event of each handler
// for longer.
func (p *pace) choosePatience() patience {
	const (
		alone    = time.Second
		shortest = 500 * time.Millisecond
	)
	if !p.isShared() {
		return patience{forMany: alone, forFew: alone}
	}
	return patience{forMany: min(max(2*p.aheadTime(), shortest), maxAhead), forFew: maxAhead}
}

func (p *pace) isShared() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.sharedUntil)
}

// restTime returns how long the settler may rest after a call. If other events wait for these to be settled, it rests only while there is enough
// other work.
func (p *pace) restTime(othersWait bool) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().After(p.sharedUntil) || othersWait && !p.hasBacklog {
		return 0
	}
	return min(max(restFactor*(max(p.settleTime.estimate, p.settleTime.last)-quickCall), 0), maxRest)
}
