package pgstore

import (
	"sync/atomic"
	"time"
)

// A fetch can save a round trip if the database does more: it can lease the events, and report them as served. That costs the server up to a
// millisecond. So it pays across a network, and makes events later beside the database. This file tells which case it is.

// distance follows how long fetches wait for their first answer. The zero value is ready, and counts as far.
type distance struct {
	nearFor atomic.Int64 // how many more slow answers it takes until the database counts as far
}

// noteAnswer trusts a quick answer more than slow ones, because a busy machine makes these, too.
func (d *distance) noteAnswer(took time.Duration) {
	const (
		quick       = 1500 * time.Microsecond
		slowAnswers = 50
	)
	if took < quick {
		d.nearFor.Store(slowAnswers)
	} else {
		d.nearFor.Add(-1)
	}
}

// IsNear implements [delivery.Leaser].
func (g *groupStorage) IsNear() bool { return g.distance.nearFor.Load() > 0 }

// localTime returns the time of this machine, or that of a test.
func (p *pgStore) localTime() time.Time {
	if p.options.Clock != nil {
		return p.options.Clock.Now()
	}
	return time.Now()
}
