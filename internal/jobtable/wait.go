package jobtable

import "time"

// The causes of an [Obstacle], which package jobs documents.
const (
	ByPause   = "pause"
	ByLimit   = "limit"
	ByBreaker = "breaker"
	ByAbsence = "no_worker"
)

// Obstacle is what keeps a job from starting, other than its own time. It is zero if nothing is known to.
type Obstacle struct {
	Cause  string
	Until  time.Time // zero if the end is unknown
	Clause string    // such as "no worker is running"
}

// WaitsForTime reports whether the event has a due time that is still ahead.
func (f *Fate) WaitsForTime() bool {
	return f.Kind == Delayed || f.Kind == Scheduled && f.Until.After(time.Now())
}

// CanRunNow leaves out the next occurrence of a periodic job. Its schedule relies on the log to remember that it has run,
// and retention may remove an early event before its time has come.
func (f *Fate) CanRunNow() bool { return f.WaitsForTime() && !f.IsPeriodic }
