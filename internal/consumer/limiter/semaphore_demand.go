package limiter

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
)

// A consumer with too few slots requests more from other processes. A turn is the minimum time between two served
// requests. It lasts at least minTurn, because a slot is idle while it changes hands.
const minTurn = 3 * time.Second

// recentDemand remembers how many slots a consumer has needed recently, so that it keeps them between handler calls. It
// is guarded by Semaphore.mu.
type recentDemand struct {
	turn       time.Duration // how long asked, shortAt and pinnedAt stay in effect
	asked      recentPeak    // capacity passed to [Semaphore.Ask]
	used       recentPeak    // running handlers
	shortAt    time.Time     // when we last had too few slots
	shortSince rates.Time    // when we started waiting for more, or 0; the oldest request wins a tie
	pinnedAt   time.Time     // last call of [Semaphore.Pin]
}

// adaptTurn lengthens turns on a slow store, so that handing over a slot takes only a small part of a turn
// (TestTurnsAreLongerOnSlowStore).
func (r *recentDemand) adaptTurn(readTime time.Duration) {
	const (
		roundTrips = 200
		longest    = 15 * time.Second
	)
	r.turn = min(max(roundTrips*readTime, minTurn), longest)
}

func (r *recentDemand) noteAsk(capacity int) (hasGrown bool) {
	hasGrown = capacity > r.asked.read(r.turn)
	r.asked.note(capacity, r.turn)
	return hasGrown
}

func (r *recentDemand) noteRunning(handlers int) { r.used.note(handlers, pollInterval) }

func (r *recentDemand) notePin() { r.pinnedAt = time.Now() }

func (r *recentDemand) noteShortage() (isNew bool) {
	isNew = time.Since(r.shortAt) >= r.turn
	r.shortAt = time.Now()
	return isNew
}

// noteStored records how many slots we had in the store before and after an update.
func (r *recentDemand) noteStored(before, after int) {
	if after != before { // go to the back of the queue
		r.shortSince = 0
	}
	if after > before {
		r.shortAt = time.Time{}
	}
}

func (r *recentDemand) readPeak() int { return max(r.asked.read(r.turn), r.used.read(pollInterval)) }

// addTo merges the recent demand into d, and starts or ends our wait for more slots.
func (r *recentDemand) addTo(d *semaphore.Demand, isShortNow bool, now rates.Time) {
	d.Turn = r.turn
	d.Used = max(d.Used, r.used.read(pollInterval))
	if time.Since(r.pinnedAt) < r.turn {
		d.Pinned = max(d.Pinned, 1)
	}
	if time.Since(r.shortAt) < r.turn || isShortNow {
		d.ShortSince = cmp.Or(r.shortSince, now)
	}
	r.shortSince = d.ShortSince
}

// recentPeak is the highest value of the last one or two periods.
type recentPeak struct {
	current, previous int
	began             time.Time // start of the current period
}

func (p *recentPeak) note(value int, period time.Duration) {
	p.advance(period)
	p.current = max(p.current, value)
}

func (p *recentPeak) read(period time.Duration) int {
	p.advance(period)
	return max(p.current, p.previous)
}

func (p *recentPeak) advance(period time.Duration) {
	age := time.Since(p.began)
	switch {
	case age >= 2*period:
		*p = recentPeak{began: time.Now()}
	case age >= period:
		*p = recentPeak{previous: p.current, began: p.began.Add(period)}
	}
}
