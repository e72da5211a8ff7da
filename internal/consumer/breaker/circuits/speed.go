package circuits

import "time"

// Five seconds are slow for a webhook, and quick for a video. So a call is slow only in comparison with the usual calls
// of its consumer.

const (
	minSlow = time.Second
	// A call is slow from slowFactor times the usual time. A failure is slow sooner, because its time is wasted.
	slowFactor        = 10
	slowFailureFactor = 2
	// If the usual call takes longJob, there are no quick events to protect, and no call is slow.
	longJob = time.Minute
	// If all successes have been slow for adaptTime, that is the usual time.
	adaptTime = 5 * time.Minute
	// loadWindow is the time over which the load is averaged.
	loadWindow = 5 * time.Second
)

// Speed measures the calls that succeed and are not slow. The zero value is ready to use.
type Speed struct {
	usual     time.Duration // about their lower quartile; 0 before the first
	lastQuick time.Time

	windowBegan time.Time
	worked      time.Duration // in this window
	load        float64       // of the last window
}

// IsSlow reports whether a call that still runs, or has succeeded, is slow.
func (s *Speed) IsSlow(took time.Duration) bool {
	return s.usual > 0 && s.usual < longJob && took >= slowFactor*s.usual
}

// IsSlowFailure reports whether a call that has failed is slow.
func (s *Speed) IsSlowFailure(took time.Duration) bool {
	return s.usual < longJob && took >= max(minSlow, slowFailureFactor*s.usual)
}

// NoteSuccess measures a call.
func (s *Speed) NoteSuccess(took time.Duration, now time.Time) {
	const steps = 32 // three steps down for each step up make the estimate settle at the lower quartile
	switch {
	case s.usual == 0, s.IsSlow(took) && now.Sub(s.lastQuick) > adaptTime:
		s.usual = took
	case s.IsSlow(took):
		return
	case took > s.usual:
		s.usual = min(s.usual+s.usual/steps, took)
	default:
		s.usual = max(s.usual-3*s.usual/steps, took)
	}
	s.usual = max(s.usual, minSlow/slowFactor)
	s.lastQuick = now
	s.worked += took
}

// MeasureLoad returns how many handlers these calls have lately kept busy, on average. Call it regularly.
func (s *Speed) MeasureLoad(now time.Time) float64 {
	if elapsed := now.Sub(s.windowBegan); elapsed >= loadWindow {
		s.load = s.worked.Seconds() / elapsed.Seconds()
		s.worked = 0
		s.windowBegan = now
	}
	return s.load
}
