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

// A handler can fail because of its process, for example one that has lost its network or runs an old version. That
// process is the first to know when a retry is due, so it could use up all attempts of a good event. Two rules give the
// group's other processes, its peers, a chance:
//
//   - When a run fetches an event that has failed here and has reason to doubt itself (mayBeAtFault), it hands the
//     event over by releasing it for the peers' next poll. It keeps other retries, because a handover takes up to a
//     poll interval, during which an ordered key is blocked.
//   - While all its calls fail, a run gets only the rate and the concurrency slots that its peers leave unused (package
//     limiter).
//
// Both rules expire, so that retries continue if the peers are busy, broken or gone, and so that a run can find out
// that it has recovered.

const (
	// minHeadStart is the minimum time for which a run keeps handing over the same attempt.
	minHeadStart = 3 * time.Second

	// A run counts as failing when all its calls have failed for failingTime. A threshold of consecutive failures would
	// often be reached by chance in a busy group.
	failingTime = 5 * time.Second
	// After failingMemory without a failure, a run competes with its peers again, because it may have recovered.
	failingMemory = 30 * time.Second
)

// failures remembers what has failed in one run. It is safe for concurrent use.
type failures struct {
	mu          sync.Mutex
	events      map[store.Place]failedEvent // at most maxRetries
	succeededAt time.Time

	visibleAt     time.Time // when the most recently released events can be fetched again
	pollsResumeAt time.Time // when every peer will have polled for those events

	firstAt, lastAt time.Time // first and last failure since the last success; firstAt is zero if none
}

type failedEvent struct {
	firstFailedAt time.Time
	failedAttempt int
	// The run has been handing over offeredAttempt since offeredAt.
	offeredAttempt int
	offeredAt      time.Time
}

// noteResults must see the handlers' decisions before the circuit breaker changes them.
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

	// We never learn which events our peers finished, so start over when the map is full.
	if f.events == nil || len(f.events) >= maxRetries {
		f.events = make(map[store.Place]failedEvent)
	}
	firstFailedAt := cmp.Or(f.events[l.Place()].firstFailedAt, f.lastAt)
	f.events[l.Place()] = failedEvent{firstFailedAt: firstFailedAt, failedAttempt: l.Event.Attempt}
}

func (f *failures) isFailing() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.firstAt.IsZero() && f.lastAt.Sub(f.firstAt) >= failingTime && time.Since(f.lastAt) < failingMemory
}

// mayBeAtFault reports whether an earlier attempt at the event failed in this run, and a peer should try it next.
//
// A run without a recent success may be broken altogether. Any other run may still be unable to handle this kind of
// event, so it hands over an event that keeps failing, for which the delay no longer matters much, and an event on the
// group's last attempt.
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

// offer returns how much longer it is a peer's turn to make this attempt at a failed event, and records the handover.
func (f *failures) offer(l *lease.Lease, peers int, headStart time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	event, ok := f.events[l.Place()]
	if !ok || l.Event.Attempt > event.failedAttempt+peers {
		return 0
	}
	if event.offeredAttempt != l.Event.Attempt {
		event.offeredAttempt = l.Event.Attempt
		event.offeredAt = time.Now()
		f.events[l.Place()] = event
	}
	return max(headStart-time.Since(event.offeredAt), 0)
}

// planRelease returns the delay for a handover. Every release makes this process fetch again, so the delay must outlast
// those fetches, or they would take the event back. Events released close together become visible together
// (TestRetriesGoToOtherProcessesOnSlowStore).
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

// delayPoll postpones a poll until the peers have had theirs, because it would take back an event that was handed over.
func (f *failures) delayPoll(at time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return timing.Later(at, f.pollsResumeAt)
}

// peerPoll returns how long a handover waits for the peers' next poll.
func (r *Run) peerPoll() time.Duration { return min(PollInterval(r.Client.store), longestPoll) }

// headStart returns how long the peers have to take a retry.
func (r *Run) headStart() time.Duration {
	const margin = 2 * time.Second // covers the release delay and a peer's store calls
	return max(r.peerPoll()+margin, minHeadStart)
}

// countPeers returns how many other processes could take this run's events. It returns 0 for a run with its own
// partitions, and for a drain, which has to attempt every event itself.
func (r *Run) countPeers(ctx context.Context) int {
	if r.drain != nil || len(r.partitions) > 0 {
		return 0
	}
	return r.Group.CountPeers(ctx)
}

// handOverRetries releases the batches whose first event a peer should retry, and returns the rest.
func (r *Run) handOverRetries(ctx context.Context, batches [][]*lease.Lease) [][]*lease.Lease {
	maxAttempts := r.MaxAttempts()
	kept := batches[:0]
	for _, batch := range batches {
		first := batch[0]
		var peersTime time.Duration
		if !first.Token.Alone && r.failures.mayBeAtFault(first, maxAttempts) {
			peersTime = r.failures.offer(first, r.countPeers(ctx), r.headStart())
		}
		if peersTime == 0 {
			kept = append(kept, batch)
			continue
		}
		if first.GiveBack() {
			delay := r.failures.planRelease(r.pace.FetchTime(), r.peerPoll())
			if delay >= peersTime { // the fetch at the end of the head start would come too early
				r.retries.add(delay)
			}
			decision := lease.Decision{Outcome: store.Release, Delay: delay, IsHandover: true, IsDeferred: first.Token.WasHeld}
			r.leases.Submit(lease.Settlement{Lease: first, Decision: decision})
		}
		r.leases.ReleaseUnstarted(batch[1:])
	}
	return kept
}

// HandOver returns a result that releases an event to the run's peers after at least delay.
func (r *Run) HandOver(reason error, delay time.Duration) *OutcomeError {
	delay += r.failures.planRelease(r.pace.FetchTime(), r.peerPoll())
	return &OutcomeError{Kind: store.Release, Cause: reason, Delay: delay, IsHandover: true}
}

// yieldsRate reports whether the run leaves the group's rate to its peers.
func (r *Run) yieldsRate(ctx context.Context) bool {
	return r.failures.isFailing() && r.countPeers(ctx) > 0
}
