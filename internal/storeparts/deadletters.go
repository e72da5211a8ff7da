package storeparts

import (
	"time"

	"github.com/rheo-go/rheo"
)

// GroupInfo reports when a group last dead-lettered an event, but no store indexes dead letters by time. Since the most
// recent dead letters usually have the highest sequence numbers, stores examine only the last few in each partition.

// LastDeadLetters is how many dead letters at the end of each partition are considered for
// [rheo.GroupInfo].LastFailedAt. It must equal exactLetters in package diagnosis.
const LastDeadLetters = 20

// NoteFailure advances LastFailedAt to a dead letter's failure time, if that is later.
func NoteFailure(info *rheo.GroupInfo, failedAt time.Time) {
	if failedAt.After(info.LastFailedAt) {
		info.LastFailedAt = failedAt.UTC()
	}
}
