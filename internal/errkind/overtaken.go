package errkind

import (
	"fmt"

	"github.com/rheo-go/rheo/internal/wording"
)

// OvertakenError is the ErrConflict of a redrive that has left dead letters in order to keep a group's order. Its message
// is for Go programs, and has no keys because it may end up in a log. Package redriveplan words it for the tools.
type OvertakenError struct {
	Letters []LeftLetter // in log order
	// BeforeTrimmed and BeforeErased count the letters that no event is known to have overtaken, but after which
	// retention or an erasure has removed events from the log.
	BeforeTrimmed, BeforeErased int
	// UsesInbox is true if the group's handlers skip replayed events; see package inbox.
	UsesInbox bool
	// Unit is what the group orders by: "key" or "partition".
	Unit string
}

// LeftLetter identifies a dead letter that was not redriven.
type LeftLetter struct {
	Partition int
	Sequence  int64
	Key       string
}

// CountUnsure returns for how many of the letters the order cannot be checked.
func (e *OvertakenError) CountUnsure() int { return e.BeforeTrimmed + e.BeforeErased }

// Explain says how many dead letters were left and why, in a clause that starts with their number.
func (e *OvertakenError) Explain() string {
	left := wording.Count(len(e.Letters), "dead letter") + " were not redriven, because "
	if len(e.Letters) == 1 {
		left = "1 dead letter was not redriven, because "
	}
	overtaken := "a later event of the same " + e.Unit + " is finished or in flight"
	missing := e.nameCause() + " removed later events, which a replay cannot repeat"
	switch e.CountUnsure() {
	case 0:
		return left + overtaken
	case len(e.Letters):
		return left + "the order cannot be checked: " + missing
	}
	return left + overtaken + " (for " + wording.Number(e.CountUnsure()) + " of them this cannot be checked: " + missing + ")"
}

func (e *OvertakenError) nameCause() string {
	switch {
	case e.BeforeErased == 0:
		return "retention has"
	case e.BeforeTrimmed == 0:
		return "an erasure has"
	}
	return "retention and an erasure have"
}

func (e *OvertakenError) Error() string {
	replay := "use Group.Replay on each such " + e.Unit
	if e.UsesInbox {
		replay = "pause the group, wait until nothing is in flight, delete the rows of the events to be replayed from the table rheo_inbox, " + replay + " and resume"
	}
	return fmt.Sprintf("%v: %s; to keep the order, %s, which repeats the later events "+
		"and is safe only if none of them has been removed; with package inbox, follow the steps in docs/guides/inbox.md; "+
		"to redrive out of order, use rheo.AllowOutOfOrder",
		ErrConflict, e.Explain(), replay)
}

func (e *OvertakenError) Unwrap() error { return ErrConflict }
