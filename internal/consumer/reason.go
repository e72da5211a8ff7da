package consumer

import (
	"cmp"
	"errors"
	"strings"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// describeFailure returns the text to store for a handler's error.
func describeFailure(err error) string {
	reason := StoredReason(err.Error())
	var panicked *panicError
	if errors.As(err, &panicked) {
		return panicked.reason()
	}
	return reason
}

// StoredReason makes s safe to store: valid UTF-8, without NUL characters, and within the size limit. A handler's error
// text must never make a settlement fail.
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

// reasonGivenUp marks an event that an operator dead-lettered. Keep it in sync with ledger.ReasonGivenUp, GIVEN_UP in
// strikes.lua, and the literals in pgstore's SQL functions.
const reasonGivenUp = "given up by hand"

// ReasonOfDeadLetter extracts the last error from an event's stored text. If there is a text but no error, the event
// never failed, so an operator must have given it up.
func ReasonOfDeadLetter(stored string) string {
	if stored == "" {
		return ""
	}
	reason, _ := lease.SplitProgress(stored)
	return cmp.Or(reason, reasonGivenUp)
}
