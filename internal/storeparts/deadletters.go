package storeparts

import (
	"time"

	"github.com/rheo-go/rheo"
)

// GroupInfo says when a group last made a dead letter, but no store has an index of dead letters by time. A group
// mostly gives up on its latest events, so stores look at the last few of each partition.

// LastDeadLetters is the number of dead letters at the end of each partition that count for [rheo.GroupInfo].LastFailedAt.
// exactLetters in package diagnosis must equal it.
const LastDeadLetters = 20

// NoteFailure raises LastFailedAt to the time of a dead letter.
func NoteFailure(info *rheo.GroupInfo, failedAt time.Time) {
	if failedAt.After(info.LastFailedAt) {
		info.LastFailedAt = failedAt.UTC()
	}
}
