package errkind

import (
	"fmt"

	"github.com/rheo-go/rheo/internal/wording"
)

// OvertakenError is the ErrConflict of a redrive that has left dead letters in order to keep a group's order. Its message
// is for Go programs, and has no keys because it may end up in a log. Package redriveplan words it for the tools.
type OvertakenError struct {
	Letters []LeftLetter // in log order
	// Unsure counts the letters that no event is known to have overtaken, but after which events are missing from the log.
	Unsure int
	// Unit is what the group orders by: "key" or "partition".
	Unit string
}

// LeftLetter identifies a dead letter that was not redriven.
type LeftLetter struct {
	Partition int
	Sequence  int64
	Key       string
}

// Explain says how many dead letters were left and why, in a clause that starts with their number.
func (e *OvertakenError) Explain() string {
	const missing = "retention or an erasure has removed later events, which a replay cannot repeat"
	left := wording.Count(len(e.Letters), "dead letter") + " were not redriven, because "
	if len(e.Letters) == 1 {
		left = "1 dead letter was not redriven, because "
	}
	overtaken := "a later event of the same " + e.Unit + " is finished or in flight"
	switch e.Unsure {
	case 0:
		return left + overtaken
	case len(e.Letters):
		return left + "the order cannot be checked: " + missing
	}
	return left + overtaken + " (for " + wording.Number(e.Unsure) + " of them this cannot be checked: " + missing + ")"
}

func (e *OvertakenError) Error() string {
	return fmt.Sprintf("%v: %s; to keep the order, use Group.Replay on each such %s, which repeats the later events "+
		"and is safe only if retention has removed none of them; to redrive out of order, use rheo.AllowOutOfOrder",
		ErrConflict, e.Explain(), e.Unit)
}

func (e *OvertakenError) Unwrap() error { return ErrConflict }
