package retention

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file has what Stream.Trim shares with the trimmer in package maintenance.

// Step is the usual number of events that one call to the store removes.
const Step = 1000

// Pace says how hard a trim works.
type Pace struct {
	Step    int64         // events in one call to the store
	Rest    int           // after a step, it waits this many times as long as the step has taken
	MaxTime time.Duration // after which it begins no further step; 0 means no limit
	// LeavesOpen stops the trim at the first open event of each group.
	LeavesOpen bool
}

// Result says what a trim has done.
type Result struct {
	Removed   int64
	Left      int64         // events that it could have removed with more time
	TimeToOld time.Duration // for how long the stream will have no old event, unless somebody appends
	Copied    int64         // open events that its plans have passed
	Listed    int64         // open events that they have listed in vain
}

// CountChecks returns how many trims it takes until the store has checked n copies, wherever the store begins.
func CountChecks(n int64) int64 {
	if n == 0 {
		return 0
	}
	return n/store.KeptPerTrim + 1
}
