package consumer

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A handler can fail because of its process, for example one that has lost its network or runs an old version. Such a
// process is the first to know when a retry is due, so it would use up all attempts of a good event. Two rules give the
// group's other processes, its peers, their chance:
//
//   - When a run fetches an event that has failed here and has reason to doubt itself (see mayBeAtFault), it hands the
//     event over: it releases the event, which the peers find when they next poll. Other retries stay where they are,
//     because a handover takes up to a poll interval, during which an ordered key is blocked.
//   - While all its calls fail, a run gets only the rate and the concurrency slots that its peers leave unused. Package
//     limiter applies that.
//
// Both rules expire by themselves, so that retries continue if the peers are busy, broken or gone, and so that a run
// that gets no more events still finds out that it has recovered.

const (
	// minHeadStart is how long a run keeps handing over the same attempt if peers poll once per second, or more often.
	minHeadStart = 3 * time.Second

	// A run counts as failing when all its calls have failed for failingTime. A number of failures in a row would often
	// be reached by chance in a busy group.
	failingTime = 5 * time.Second
	// After failingMemory without a call, a failing run competes with its peers again, because it may have recovered.
	failingMemory = 30 * time.Second
)

// failures remembers what has failed in one run. It is safe for concurrent use.
type failures struct {
	mu          sync.Mutex
	events      map[store.Place]failedEvent // at most maxRetries
	succeededAt time.Time

	visibleAt     time.Time // when the latest released events can be fetched again
	pollsResumeAt time.Time // when each peer has had time to poll for those events

	firstAt, lastAt time.Time // of the failures since the last success; firstAt is zero if there are none
}

type failedEvent struct {
	firstFailedAt time.Time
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
			f.firstAt = time.Time{}
			f.succeededAt = time.Now()
			delete(f.events, s.Lease.Place())
		case s.Decision.Outcome == store.Retry:
			f.addFailure(s.Lease)
		}
	}
}

func (f *failures) addFailure(l *lease.Lease) {
	f.lastAt = time.Now()
	f.firstAt = cmp.Or(f.firstAt, f.lastAt)

	// A run does not learn which events its peers have finished, so it forgets all events when it has too many.
	if f.events == nil || len(f.events) >= maxRetries {
		f.events = make(map[store.Place]failedEvent)
	}
	firstFailedAt := cmp.Or(f.events[l.Place()].firstFailedAt, f.lastAt)
	f.events[l.Place()] = failedEvent{firstFailedAt: firstFailedAt, failedAttempt: l.Event.Attempt}
}

// isFailing reports whether all recent calls of the run have failed.
func (f *failures) isFailing() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.firstAt.IsZero() && f.lastAt.Sub(f.firstAt) >= failingTime && time.Since(f.lastAt) < failingMemory
}

// mayBeAtFault reports whether an earlier attempt at the event failed in this run, and a peer should try it next.
//
// A run without a recent success may be broken altogether. A run that succeeds otherwise may still be unable to handle
// this kind of event, so it also hands over an event that keeps failing, for which the delay no longer matters much,
// and an event that is about to become a dead letter.
func (f *failures) mayBeAtFault(l *lease.Lease, maxAttempts int) bool {
	if l.Event.Attempt <= 1 {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	event, ok := f.events[l.Place()]
	if !ok || event.failedAttempt >= l.Event.Attempt {
		return false
	}
	lacksSuccess := time.Since(f.succeededAt) >= failingTime
	keepsFailing := time.Since(event.firstFailedAt) >= failingTime
	return lacksSuccess || keepsFailing || l.Event.Attempt == maxAttempts
}

// offer reports whether it is still a peer's turn to make this attempt at a failed event, and records the handover.
func (f *failures) offer(l *lease.Lease, peers int, headStart time.Duration) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	event, ok := f.events[l.Place()]
	if !ok || l.Event.Attempt > event.failedAttempt+peers {
		return false
	}
	if event.offeredAttempt != l.Event.Attempt {
		event.offeredAttempt = l.Event.Attempt
		event.offeredAt = time.Now()
		f.events[l.Place()] = event
	}
	return time.Since(event.offeredAt) < headStart
}

// planRelease returns the delay for an event that is handed over. Each release makes this process fetch again, which
// must not take back an offered event. The delay therefore outlasts those fetches, and events that are released close
// together become visible together (TestRetriesGoToOtherProcessesOnSlowStore).
func (f *failures) planRelease(fetchTime, peerPoll time.Duration) time.Duration {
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
	f.pollsResumeAt = f.visibleAt.Add(peerPoll + quietTime)
	return f.visibleAt.Sub(now)
}

// delayPoll returns the earliest time from the given one at which the run may poll. The run lets its peers poll first
// after a handover, because its own poll would take the event back.
func (f *failures) delayPoll(at time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return timing.Later(at, f.pollsResumeAt)
}

// peerPoll returns how long a handover waits for the peers' next poll.
func (r *Run) peerPoll() time.Duration { return min(PollInterval(r.Client.store), longestPoll) }

// headStart returns how long the peers have to take a retry.
func (r *Run) headStart() time.Duration {
	const margin = 2 * time.Second // for the delay of the release, and a peer's calls to the store
	return max(r.peerPoll()+margin, minHeadStart)
}

// countPeers returns how many other processes could take the events of this run. It returns 0 for a run with its own
// partitions, and for a drain, which has to attempt each event itself.
func (r *Run) countPeers(ctx context.Context) int {
	if r.drain != nil || len(r.partitions) > 0 {
		return 0
	}
	return r.Group.CountPeers(ctx)
}

// handOverRetries releases the batches that begin with a retry for a peer, and returns the others.
func (r *Run) handOverRetries(ctx context.Context, batches [][]*lease.Lease) [][]*lease.Lease {
	maxAttempts := r.config.Load().MaxAttempts
	kept := batches[:0]
	for _, batch := range batches {
		first := batch[0]
		isForPeer := !first.Token.Alone && r.failures.mayBeAtFault(first, maxAttempts)
		if !isForPeer || !r.failures.offer(first, r.countPeers(ctx), r.headStart()) {
			kept = append(kept, batch)
			continue
		}
		if first.GiveBack() {
			delay := r.failures.planRelease(r.pace.FetchTime(), r.peerPoll())
			decision := lease.Decision{Outcome: store.Release, Delay: delay, IsHandover: true, IsDeferred: first.Token.WasHeld}
			r.leases.Submit(lease.Settlement{Lease: first, Decision: decision})
		}
		r.leases.ReleaseUnstarted(batch[1:])
	}
	return kept
}

// HandOver returns the result that releases an event for the run's peers, which get it no sooner than after the delay.
func (r *Run) HandOver(reason error, delay time.Duration) error {
	delay += r.failures.planRelease(r.pace.FetchTime(), r.peerPoll())
	return &OutcomeError{Kind: store.Release, Cause: reason, Delay: delay, IsHandover: true}
}

// yieldsRate reports whether the run leaves the group's rate to its peers.
func (r *Run) yieldsRate(ctx context.Context) bool {
	return r.failures.isFailing() && r.countPeers(ctx) > 0
}
