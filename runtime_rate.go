package rheo

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// minRate is the lowest RateLimit: about one event a day.
const minRate = 0.00001

// rateLimit spreads the fetches of a run over time. It limits fetches and not handlers, so events wait in the store, where other
// processes can get them. The zero value limits nothing.
type rateLimit struct {
	perSecond float64
	nextFetch time.Time
}

// maxFetch returns how many events one fetch may lease: the share of aheadTime, and at least one.
func (l *rateLimit) maxFetch() int {
	if l.perSecond == 0 {
		return store.MaxBatch
	}
	return int(min(max(l.perSecond*aheadTime.Seconds(), 1), store.MaxBatch))
}

// recordFetch delays the next fetch by the time that these events have used up.
func (l *rateLimit) recordFetch(began time.Time, batches [][]*heldLease) {
	if l.perSecond > 0 {
		l.nextFetch = began.Add(time.Duration(float64(countLeases(batches)) * float64(time.Second) / l.perSecond))
	}
}

func countLeases(batches [][]*heldLease) (n int) {
	for _, batch := range batches {
		n += len(batch)
	}
	return n
}
