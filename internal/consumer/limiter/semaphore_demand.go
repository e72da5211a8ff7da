package limiter

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
)

// A run that has too few places requests more from the other processes. A turn is the least time between two requests
// that are served. It is at least minTurn, because a place is unused while it changes hands.
const minTurn = 3 * time.Second

// recentDemand remembers how many places a run has lately needed, so that it keeps them between two calls. It affects
// who gets places, but not the limit. The lock of its Semaphore guards it.
type recentDemand struct {
	turn       time.Duration // asked, shortAt and pinnedAt count for so long
	asked      recentPeak    // of the places that the run could use, as it tells [Semaphore.Ask]
	used       recentPeak    // of the handlers that run
	shortAt    time.Time     // when the run last had too few places
	shortSince rates.Time    // when it began to wait for more, or 0; of equal requests, the oldest is served
	pinnedAt   time.Time     // of the last [Semaphore.Pin], which keeps one place for a possible poison message
}

// adaptTurn makes turns longer on a slow store, so that the round trips of a handover stay a small part of them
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

// noteStored takes the run's places in the store, before and after an update.
func (r *recentDemand) noteStored(before, after int) {
	if after != before { // it goes behind the others that wait
		r.shortSince = 0
	}
	if after > before {
		r.shortAt = time.Time{}
	}
}

func (r *recentDemand) readPeak() int { return max(r.asked.read(r.turn), r.used.read(pollInterval)) }

// addTo adds the recent demand to the present one. It also begins or ends the wait for more places.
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
	began             time.Time // the current period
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
