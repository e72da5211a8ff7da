package activity

import (
	"math"
	"time"
)

// loadWindow is short, so that advice follows a change in load within about half a minute.
const loadWindow = 15 * time.Second

// load is an exponentially weighted average of the number of running calls, like the load average of an operating
// system.
type load struct {
	calls float64
	at    time.Time
}

// weigh returns the weight of the most recent span of time in the average.
func weigh(span time.Duration) float64 { return -math.Expm1(-float64(span) / float64(loadWindow)) }

// addCall adds a call that ran until now, weighted by share.
func (l *load) addCall(share float64, took time.Duration, now time.Time) {
	l.calls = l.decayUntil(now) + share*weigh(took)
	l.at = now
}

func (l *load) decayUntil(now time.Time) float64 { return l.calls * (1 - weigh(now.Sub(l.at))) }

// perSecond returns the handler time per second. The time before the start does not count as idle.
func (l *load) perSecond(start, now time.Time) time.Duration {
	if !now.After(start) {
		return 0
	}
	return time.Duration(float64(time.Second) * l.decayUntil(now) / weigh(now.Sub(start)))
}
