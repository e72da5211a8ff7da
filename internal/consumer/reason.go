package consumer

import (
	"cmp"
	"errors"
	"strings"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A reason is the text that the store keeps of a failure. Package lease stores the progress of Continue behind it.

// describeFailure returns the text that the store keeps of a handler's error.
func describeFailure(err error) string {
	reason := StoredReason(err.Error())
	var panicked *panicError
	if errors.As(err, &panicked) {
		return panicked.reason()
	}
	return reason
}

// StoredReason returns s as a store can keep it: valid UTF-8 without NUL characters, cut to the limit. An error text of a
// handler must never make a settle fail.
func StoredReason(s string) string {
	if s == "" {
		return s
	}
	s = strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "\uFFFD")
	if len(s) <= store.MaxReasonBytes {
		return s
	}
	return strings.ToValidUTF8(s[:store.MaxReasonBytes], "")
}

// reasonGivenUp is the reason of a dead letter that a person has made. The stores have copies of the text:
// ledger.ReasonGivenUp, GIVEN_UP in strikes.lua, and literals in the SQL functions of pgstore.
const reasonGivenUp = "given up by hand"

// ReasonOfDeadLetter returns the last error from the text that a store has kept, which may also contain the progress. If there is progress but no
// error, the event has never failed, so an operator must have made it a dead letter.
func ReasonOfDeadLetter(stored string) string {
	reason, progress := lease.SplitProgress(stored)
	if progress == "" {
		return reason
	}
	return cmp.Or(reason, reasonGivenUp)
}
