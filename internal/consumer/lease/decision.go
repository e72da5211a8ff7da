package lease

import (
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file defines what the store receives about a handled event: the outcome (acknowledge, retry, release or reject)
// and a text. The text holds the last error and the progress, a checkpoint that a handler saves with rheo.Continue and
// gets back on the next delivery.
//
// This text is stored, so later releases must still be able to read it.

// Decision says how to settle an event. It comes from the handler's result, but the circuit breaker and the limiter may
// change it before it is sent.
type Decision struct {
	Outcome store.Outcome
	Delay   time.Duration // until redelivery
	Reason  string        // the handler's error text

	Continues bool // store Progress, which came from rheo.Continue or rheo.Throttle
	Progress  string

	// UnhandledSince, unless it is zero, makes a release store when the event began to wait for a process that handles it.
	UnhandledSince time.Time

	IsHandover bool // the event is released so that another process retries it
	IsExcused  bool // the failure uses up no attempt, because the handler's transaction never began
	IsLast     bool // the retry is stored as a rejection, because no attempt is left; set just before the store call

	// For the circuit breaker:
	IsBackoff  bool // Delay is the ordinary retry backoff, not requested by the handler
	IsDeferred bool // the breaker chose Delay, so store.Wake may cut it short
	IsQuiet    bool // don't log the failure, because the breaker has already reported such failures

	// For the limiter, if the handler returned rheo.Throttle or rheo.ThrottleGroup:
	IsThrottle bool // the whole key must wait for Delay, which isn't stored yet
	IsForGroup bool // the throttle applies to all keys
}

// ComesAgain reports whether the decision asks for redelivery. This includes a failed last attempt, which makes a dead
// letter instead.
func (d *Decision) ComesAgain() bool { return d.Outcome == store.Retry || d.Outcome == store.Release }

// MakesDeadLetter reports whether the store gets a rejection.
func (d *Decision) MakesDeadLetter() bool { return d.Outcome == store.Reject || d.IsLast }

// releaseSavesText reports whether a release replaces the event's stored text.
func (d *Decision) releaseSavesText() bool { return d.Continues || !d.UnhandledSince.IsZero() }

// A store keeps the last error of each unfinished event. That text survives crashes, moves with the event and is erased
// with it, so we append the progress to it, and stores need not know the format:
//
//	connection refused
//	rheo unhandled since: 2026-03-01T09:00:00Z
//	rheo failures before progress: 3
//	rheo progress: page 7
//
// The progress must come last, because everything after its label counts as progress.
const (
	unhandledLabel = "\nrheo unhandled since: "
	failuresLabel  = "\nrheo failures before progress: "
	progressLabel  = "\nrheo progress: "
)

// withoutLabels neutralizes labels in an error by replacing their line break with a space. An error can contain outside
// text, such as an HTTP response body, which could otherwise be mistaken for progress.
var withoutLabels = strings.NewReplacer(
	unhandledLabel, " "+unhandledLabel[1:], failuresLabel, " "+failuresLabel[1:], progressLabel, " "+progressLabel[1:],
)

// storedText is the parsed form of an event's stored text.
type storedText struct {
	reason         string
	unhandledSince time.Time // zero if a handler has since failed or continued
	failures       int       // failed attempts as of the handler's last Continue
	progress       string
}

// encode truncates the reason if the text would be too long.
func (t storedText) encode() string {
	reason := withoutLabels.Replace(t.reason)
	var suffix string
	if !t.unhandledSince.IsZero() {
		suffix = unhandledLabel + t.unhandledSince.UTC().Format(time.RFC3339)
	}
	if t.failures > 0 {
		suffix += failuresLabel + strconv.Itoa(t.failures)
	}
	if t.progress != "" {
		suffix += progressLabel + t.progress
	}
	if room := store.MaxReasonBytes - len(suffix); len(reason) > room {
		reason = strings.ToValidUTF8(reason[:room], "")
	}
	return reason + suffix
}

func decodeText(stored string) storedText {
	front, progress, _ := strings.Cut(stored, progressLabel)
	front, number, hasFailures := strings.Cut(front, failuresLabel)
	reason, since, isUnhandled := strings.Cut(front, unhandledLabel)
	t := storedText{reason: reason, progress: progress}
	if isUnhandled {
		t.unhandledSince, _ = time.Parse(time.RFC3339, since) // a malformed time is treated as none
	}
	if hasFailures {
		t.failures, _ = strconv.Atoi(number) // a malformed count is treated as 0
	}
	return t
}

// SplitProgress splits an event's stored text into the last error and the progress.
func SplitProgress(stored string) (reason, progress string) {
	t := decodeText(stored)
	return t.reason, t.progress
}

// UnhandledSince returns the stored [Decision].UnhandledSince, or zero if there is none.
func (l *Lease) UnhandledSince() time.Time { return decodeText(l.StoredText).unhandledSince }

// AttemptOfStep returns the attempt number, counted from 1 since the handler last returned Continue. Use it for every
// rule about consecutive failures.
func (l *Lease) AttemptOfStep() int {
	if l.Event.Attempt <= 1 {
		return l.Event.Attempt
	}
	failures := decodeText(l.StoredText).failures
	if failures < 0 || failures >= l.Event.Attempt { // the stored count doesn't match these attempts
		return l.Event.Attempt
	}
	return l.Event.Attempt - failures
}

// textToStore returns the Reason of a settlement. A retry preserves the progress, and Continue preserves the last
// error.
func (l *Lease) textToStore(d *Decision) string {
	var t storedText
	switch {
	case d.Continues:
		t = decodeText(l.StoredText)
		t.failures = l.Event.Attempt - 1 // Continue is a release, so this attempt doesn't count
		t.progress = d.Progress
	case d.Outcome == store.Retry:
		t = decodeText(l.StoredText)
		t.reason = d.Reason
	case !d.UnhandledSince.IsZero():
		t = decodeText(l.StoredText)
	case d.Reason == "": // an acknowledgement or a plain release
		return ""
	default: // a rejection, which drops the progress, or a release with a reason
		t.reason = d.Reason
	}
	t.unhandledSince = d.UnhandledSince
	return t.encode()
}
