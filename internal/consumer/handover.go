package consumer

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A handler can fail because of its process, for example one that has lost its network or runs an old version. Such a
// process is the first to know when a retry is due, so it would use up all attempts of a good event. Two rules give the
// group's other processes, its peers, their chance:
//
//   - Processes take turns at the attempts of an event. If a fetch returns an event that failed here, and not every peer
//     can have tried it since, the run hands it over: it releases the event, which the peers find when they next poll.
//   - While all its calls fail, a run gets only the rate and the concurrency slots that its peers leave unused. Package
//     limiter applies that.
//
// Both rules only delay a run for a few seconds, so retries continue if the peers are busy, broken or gone.

const (
	// minHeadStart is how long a run keeps handing over the same attempt if peers poll once per second, or more often.
	minHeadStart = 3 * time.Second

	// A run counts as failing after so many failures in a row, spread over at least so much time. The count alone would
	// often be reached by chance in a busy group.
	failingCalls = 3
	failingTime  = 5 * time.Second
	// After failingMemory without a call, a failing run competes for concurrency slots again, because it may have recovered.
	failingMemory = 30 * time.Second
)

// failures remembers what has failed in one run. It is safe for concurrent use.
type failures struct {
	mu          sync.Mutex
	events      map[store.Place]failedEvent // at most maxRetries
	offersEndAt time.Time
	visibleAt   time.Time // when the latest released events can be fetched again

	// The failures since the last success.
	inRow           int
	firstAt, lastAt time.Time
}

type failedEvent struct {
	failedAttempt int
	// The run has been handing over offeredAttempt since offeredAt.
	offeredAttempt int
	offeredAt      time.Time
}

// noteResults takes the decisions of handlers, before the circuit breaker changes them.
func (f *failures) noteResults(batch []lease.Settlement) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range batch {
		s := &batch[i]
		switch {
		case s.Decision.Outcome == store.Acknowledge, s.Decision.Continues:
			f.inRow = 0
		case s.Decision.Outcome == store.Retry:
			f.addFailure(s.Lease)
		}
	}
}

func (f *failures) addFailure(l *lease.Lease) {
	f.lastAt = time.Now()
	if f.inRow == 0 {
		f.firstAt = f.lastAt
	}
	f.inRow++

	// A run does not learn which events its peers have finished, so it forgets all of them when it has too many.
	if f.events == nil || len(f.events) >= maxRetries {
		f.events = make(map[store.Place]failedEvent)
	}
	f.events[l.Place()] = failedEvent{failedAttempt: l.Event.Attempt}
}

// lastIfFailing returns the time of the last failure if all calls fail, and otherwise the zero time.
func (f *failures) lastIfFailing() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inRow < failingCalls || f.lastAt.Sub(f.firstAt) < failingTime {
		return time.Time{}
	}
	return f.lastAt
}

// hasFailed reports whether an earlier attempt at the event failed in this run.
func (f *failures) hasFailed(l *lease.Lease) bool {
	if l.Event.Attempt <= 1 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	event, ok := f.events[l.Place()]
	return ok && event.failedAttempt < l.Event.Attempt
}

// offer reports whether this attempt at a failed event is still the turn of one of so many peers, and notes the handover.
func (f *failures) offer(l *lease.Lease, peers int, headStart time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	event, ok := f.events[l.Place()]
	if !ok || l.Event.Attempt > event.failedAttempt+peers {
		return false
	}
	now := time.Now()
	if event.offeredAttempt != l.Event.Attempt {
		event.offeredAttempt = l.Event.Attempt
		event.offeredAt = now
		f.events[l.Place()] = event
	}
	if now.Sub(event.offeredAt) >= headStart {
		return false
	}
	f.offersEndAt = now.Add(headStart)
	return true
}

// planRelease returns the delay for an event that is handed over. Each release makes this process fetch again, which
// must not take back an offered event. So the delay outlasts those fetches, and events that are released close together
// become visible together (TestRetriesGoToOtherProcessesOnSlowStore).
func (f *failures) planRelease(fetchTime time.Duration) time.Duration {
	const (
		shortest = 50 * time.Millisecond
		longest  = minHeadStart / 6 // the peers need most of their head start for a poll and a fetch
		fetches  = 4
	)
	quietTime := min(max(fetches*fetchTime, shortest), longest)
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if f.visibleAt.Sub(now) < quietTime {
		f.visibleAt = now.Add(2 * quietTime)
	}
	return f.visibleAt.Sub(now)
}

// isHandingOver reports whether the peers still have their head start after the last handover.
func (f *failures) isHandingOver() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Before(f.offersEndAt)
}

// headStart returns how long the peers have to take a retry. It includes one of their polls, unless these are rare.
func (r *Run) headStart() time.Duration {
	const margin = 2 * time.Second // for the delay of the release, and a peer's calls to the store
	poll := min(PollInterval(r.Client.store), longestPoll)
	if r.maySitOutPolls() { // the peers have the same filter
		poll = longestPoll
	}
	return max(poll+margin, minHeadStart)
}

// countPeers returns how many other processes could take the events of this run. That is none for a run with its own
// partitions, and for a drain, which owes each event an attempt.
func (r *Run) countPeers(ctx context.Context) int {
	if r.drain != nil || len(r.partitions) > 0 {
		return 0
	}
	return r.Group.CountPeers(ctx)
}

// handOverRetries releases the batches that begin with a retry for a peer, and returns the others.
func (r *Run) handOverRetries(ctx context.Context, batches [][]*lease.Lease) [][]*lease.Lease {
	kept := batches[:0]
	for _, batch := range batches {
		first := batch[0]
		if first.Token.Alone || !r.failures.hasFailed(first) || !r.failures.offer(first, r.countPeers(ctx), r.headStart()) {
			kept = append(kept, batch)
			continue
		}
		if first.GiveBack() {
			delay := r.failures.planRelease(r.pace.FetchTime())
			decision := lease.Decision{Outcome: store.Release, Delay: delay, IsHandover: true, IsDeferred: first.Token.WasHeld}
			r.leases.Submit(lease.Settlement{Lease: first, Decision: decision})
		}
		r.leases.ReleaseUnstarted(batch[1:])
	}
	return kept
}

// yieldsRate reports whether the run leaves the group's rate to its peers.
func (r *Run) yieldsRate(ctx context.Context) bool {
	return !r.failures.lastIfFailing().IsZero() && r.countPeers(ctx) > 0
}

// yieldsSlots reports whether the run gives its concurrency slots to any peer that asks for one.
func (r *Run) yieldsSlots() bool { return time.Since(r.failures.lastIfFailing()) < failingMemory }
