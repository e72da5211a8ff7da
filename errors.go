package rheo

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/rheo-go/rheo/internal/excerpt"
	"github.com/rheo-go/rheo/store"
)

// Callers decide by the kind of an error what to do: try again, repeat the same call, or give up. This file has the
// kinds, and the functions by which the consumer makes the same decision.

// Test errors with [errors.Is]. Each error of this package wraps one of the following, or the error of a context that ended.
// The message says what happened and what to do. The error of the database driver stays available through [errors.As].
var (
	// ErrNotFound means that the stream or the group does not exist.
	ErrNotFound = errors.New("not found")
	// ErrInvalid means that an argument is wrong. Nothing was changed.
	ErrInvalid = errors.New("invalid")
	// ErrConflict means that something else is there already: another event with the same ID, or a stream with another number of
	// partitions. Nothing was changed.
	ErrConflict = errors.New("conflict")
	// ErrStaleLease means that you no longer hold the event. Another consumer has it.
	ErrStaleLease = errors.New("stale lease")
	// ErrUnavailable means that the store cannot be reached. Nothing was changed. Try again.
	ErrUnavailable = errors.New("store unavailable")
	// ErrAmbiguous means that a change may have happened, or a part of it: the connection was lost, or the call ended between two
	// of its steps. Repeat the call; that is safe for an append, too. The error also wraps its reason, so test for ErrAmbiguous first.
	ErrAmbiguous = errors.New("outcome unknown")
	// ErrRefused means that the store refuses the call, for example because its schema or a permission is missing. Nothing was
	// changed. Trying again does not help.
	ErrRefused = errors.New("refused by the store")
	// ErrUnsupported means that this store cannot do it.
	ErrUnsupported = errors.New("unsupported")
	// ErrClosed means that the store or the receiver is closed, or that the consumer does not run.
	ErrClosed = errors.New("closed")
)

// reasons gives each kind of error a short name for metrics and logs. If an error wraps several kinds, the first one counts:
// they are sorted by how careful the caller must be.
var reasons = []struct {
	kind error
	name string
}{
	{ErrAmbiguous, "ambiguous"},
	{ErrUnavailable, "unavailable"},
	{store.ErrReceiptMismatch, "receipt_mismatch"},
	{ErrStaleLease, "stale_lease"},
	{ErrNotFound, "not_found"},
	{ErrConflict, "conflict"},
	{ErrUnsupported, "unsupported"},
	{ErrInvalid, "invalid"},
	{ErrClosed, "closed"},
	{ErrRefused, "failed"},
	{context.Canceled, "canceled"},
	{context.DeadlineExceeded, "timeout"},
}

// reasonOf returns the short name for the kind of err, or "" if err is nil. An error of no known kind says nothing about what
// the store did, so its reason is "ambiguous".
func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	for _, r := range reasons {
		if errors.Is(err, r.kind) {
			return r.name
		}
	}
	return "ambiguous"
}

// isPermanent reports whether waiting does not fix the error of a store.
func isPermanent(err error) bool {
	switch reasonOf(err) {
	case "not_found", "invalid", "closed", "unsupported", "failed":
		return true
	}
	return false
}

// isRefusal reports whether the store has changed nothing, and will not if it gets the same request again.
func isRefusal(err error) bool {
	switch reasonOf(err) {
	case "failed", "invalid", "unsupported", "conflict":
		return true
	}
	return false
}

// isTemporary reports whether the store can be expected to do later what it has not done now, or has done without saying so.
func isTemporary(err error) bool {
	switch reasonOf(err) {
	case "ambiguous", "unavailable", "canceled", "timeout":
		return true
	}
	return false
}

// isLost reports whether the error means that the lease is no longer held.
func isLost(err error) bool {
	switch reasonOf(err) {
	case "stale_lease", "receipt_mismatch":
		return true
	}
	return false
}

// markAmbiguous returns the error of a call that has several steps, such as an erasure. If an earlier step has changed something, that is
// [ErrAmbiguous], because all other errors say that nothing was changed.
func markAmbiguous(err error, hasChanged bool) error {
	if err == nil || !hasChanged || errors.Is(err, ErrAmbiguous) {
		return err
	}
	return fmt.Errorf("%w: only a part of the call was done; repeat it: %w", ErrAmbiguous, err)
}

// invalidf returns an ErrInvalid that names the field and the rule it breaks. Of a long text among the arguments, it shows the beginning.
func invalidf(field, format string, args ...any) error {
	for i, arg := range args {
		if value := reflect.ValueOf(arg); value.Kind() == reflect.String {
			args[i] = excerpt.Of(value.String())
		}
	}
	return fmt.Errorf("%w: %s %s", ErrInvalid, excerpt.Of(field), fmt.Sprintf(format, args...))
}
