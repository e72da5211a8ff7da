package lease

import (
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file has what the store receives about a handled event: the outcome (acknowledge, retry, release or reject), and one text that the store keeps
// for it. The text has the last error and the progress: a checkpoint that a handler of a long job saves by returning rheo.Continue, and gets back
// with the next delivery.
//
// The format of that text is stored, and processes of earlier releases read it. So a change may only add a label before the progress.

// Decision says how to settle an event. The result of a handler sets it, and the circuit breaker and the limiter may change it before it is sent.
type Decision struct {
	Outcome store.Outcome
	Delay   time.Duration // until the event comes again
	Reason  string        // the text of the handler's error

	Continues bool // store Progress: the handler has returned rheo.Continue, or a rheo.Throttle that saves progress
	Progress  string

	IsHandover bool // the event is released so that another process retries it

	// For the circuit breaker:
	IsBackoff  bool // the delay is the ordinary backoff of a failure, and not one that the handler has asked for
	IsDeferred bool // the breaker has chosen the delay, so the store marks the event, and store.Wake can end the delay early
	IsQuiet    bool // the failure needs no line in the log, because the breaker has reported that such events fail

	// For the limiter, if the handler has returned rheo.Throttle or rheo.ThrottleGroup because a service is overloaded:
	IsThrottle bool // the whole key must wait for the delay, and the store does not know that yet
	IsForGroup bool // the throttle is for all keys
}

// ComesAgain reports whether the decision asks for another delivery. It is also true for a failed last attempt, which
// the store makes a dead letter.
func (d *Decision) ComesAgain() bool { return d.Outcome == store.Retry || d.Outcome == store.Release }

// A store keeps one text for each unfinished event: the reason of its last failure. That text outlasts crashes, moves with the event, and is
// erased with it. So the progress is stored at its end, and no store has to know the format:
//
//	connection refused
//	rheo failures before progress: 3
//	rheo progress: page 7
//
// The progress comes last, because earlier releases take all that follows its label for the progress.
const (
	failuresLabel = "\nrheo failures before progress: "
	progressLabel = "\nrheo progress: "
)

// An error can contain text from outside, such as the body of an HTTP reply. If that text had a label, what follows it would be taken for the
// progress. So the line break of such a label becomes a space.
var withoutLabels = strings.NewReplacer(failuresLabel, " "+failuresLabel[1:], progressLabel, " "+progressLabel[1:])

// storedText has the parts of that text.
type storedText struct {
	reason   string
	failures int // how many attempts had failed when the handler last returned Continue
	progress string
}

// encode cuts the reason if the parts do not fit.
func (t storedText) encode() string {
	reason := withoutLabels.Replace(t.reason)
	var suffix string
	if t.failures > 0 {
		suffix = failuresLabel + strconv.Itoa(t.failures)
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
	reason, number, hasFailures := strings.Cut(front, failuresLabel)
	t := storedText{reason: reason, progress: progress}
	if hasFailures {
		t.failures, _ = strconv.Atoi(number) // 0 if it is no number, so AttemptOfStep subtracts nothing
	}
	return t
}

// SplitProgress returns the last error and the progress from the text that a store has kept.
func SplitProgress(stored string) (reason, progress string) {
	t := decodeText(stored)
	return t.reason, t.progress
}

// AttemptOfStep returns the number of this attempt, counted from 1 since the handler last returned Continue, which ends a step of a long job.
// Use it for every rule about failures in a row.
func (l *Lease) AttemptOfStep() int {
	if l.Event.Attempt <= 1 {
		return l.Event.Attempt
	}
	failures := decodeText(l.StoredText).failures
	if failures < 0 || failures >= l.Event.Attempt { // the text is not from this count of attempts
		return l.Event.Attempt
	}
	return l.Event.Attempt - failures
}

// textToStore returns the field Reason of a settlement. A failure keeps the progress, and Continue keeps the last error.
func (l *Lease) textToStore(d *Decision) string {
	var t storedText
	switch {
	case d.Continues:
		t = decodeText(l.StoredText)
		t.failures = l.Event.Attempt - 1 // Continue is a release, so this attempt does not count
		t.progress = d.Progress
	case d.Outcome == store.Retry:
		t = decodeText(l.StoredText)
		t.reason = d.Reason
	case d.Reason == "": // an acknowledgement or a plain release, which stores no text
		return ""
	default: // a rejection, which drops the progress, or a release with a reason
		t.reason = d.Reason
	}
	return t.encode()
}
