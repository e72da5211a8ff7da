package retention

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// Step is the usual number of events that one store call removes.
const Step = 1000

// Pace limits the load that a trim puts on the store.
type Pace struct {
	Step    int64         // events per store call
	Rest    int           // after each step, sleep for this multiple of the step's duration
	MaxTime time.Duration // start no further step after this long; 0 means no limit
	// LeavesOpen stops the trim at the first open event, instead of retaining copies of open events.
	LeavesOpen bool
}

// Result describes what a trim did.
type Result struct {
	Removed   int64
	Left      int64         // events that could have been removed, given more time
	TimeToOld time.Duration // how long until an event becomes old, if nothing is appended
	Copied    int64         // unfinished events that the store had to copy
	Listed    int64         // unfinished events that planning read in vain
}

// CountChecks returns how many trim calls the store needs to check n retained copies, no matter which copy it starts
// with.
func CountChecks(n int64) int64 {
	if n == 0 {
		return 0
	}
	return n/store.KeptPerTrim + 1
}
