package circuits

import "time"

// Five seconds is slow for a webhook but quick for encoding a video, so calls are compared with the usual duration in
// their own consumer.

const (
	minSlow = time.Second
	// A call is slow at slowFactor times the usual duration. A failed call is slow sooner, because its time was wasted.
	slowFactor        = 10
	slowFailureFactor = 2
	// If calls usually take longJob or more, no call counts as slow, because there are no quick events to protect.
	longJob = time.Minute
	// If every success has been slow for adaptTime, the slow duration becomes the usual one.
	adaptTime  = 5 * time.Minute
	loadWindow = 5 * time.Second
)

// Speed measures successful calls that aren't slow. The zero value is ready to use.
type Speed struct {
	usual     time.Duration // roughly the lower quartile of their durations; 0 before the first call
	lastQuick time.Time

	windowBegan time.Time
	worked      time.Duration // handler time in the current window
	load        float64       // average number of busy handlers in the previous window
}

// IsSlow reports whether a running or successful call is slow.
func (s *Speed) IsSlow(took time.Duration) bool {
	return s.usual > 0 && s.usual < longJob && took >= slowFactor*s.usual
}

// IsSlowFailure reports whether a failed call is slow.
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

// MeasureLoad returns how many handlers quick calls have recently kept busy, on average. Call it regularly.
func (s *Speed) MeasureLoad(now time.Time) float64 {
	if elapsed := now.Sub(s.windowBegan); elapsed >= loadWindow {
		s.load = s.worked.Seconds() / elapsed.Seconds()
		s.worked = 0
		s.windowBegan = now
	}
	return s.load
}
