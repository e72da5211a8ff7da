package storekit

import (
	"time"

	"github.com/rheo-go/rheo"
)

// LastDeadLetters is the number of dead letters at the end of each partition that count for [rheo.GroupInfo].LastFailedAt.
const LastDeadLetters = 20

// NoteFailure raises LastFailedAt to the time of a dead letter.
func NoteFailure(info *rheo.GroupInfo, failedAt time.Time) {
	if failedAt.After(info.LastFailedAt) {
		info.LastFailedAt = failedAt.UTC()
	}
}
