package rheotest

import (
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Result says what a handler decided about an event.
type Result struct {
	// Event is the event that the handler got, with its ID and sequence.
	Event rheo.Event
	// Outcome is "acknowledge", "retry", "reject" or "release". If the last attempt fails, it is "retry", although the event becomes a
	// dead letter.
	Outcome store.Outcome
	// Delay is the time that the handler has passed to [rheo.RetryAfter] or [rheo.Release].
	Delay time.Duration
	// Err is the error that the handler returned. A panic is an error, too.
	Err error
	// Attempt is 1 for the first attempt.
	Attempt int
	// Continues is true if the handler has returned [rheo.Continue], with the text Progress. The outcome is then "release".
	Continues bool
	Progress  string
}

// String describes the decision in one line, for example "acknowledge", "reject: no such customer", "release after 1m0s",
// "continue: page 2" or "retry after 1h0m0s: card service is down".
func (r Result) String() string {
	if r.Continues {
		return "continue: " + r.Progress
	}
	text := string(r.Outcome)
	if r.Delay > 0 {
		text += " after " + r.Delay.String()
	}
	if r.Err != nil && (r.Outcome == store.Retry || r.Outcome == store.Reject) {
		text += ": " + r.Err.Error()
	}
	return text
}

func newResult(d *rheo.Delivery, err error) Result {
	result := Result{Event: d.Event, Outcome: store.Retry, Err: err, Attempt: d.Attempt}
	var asked interface {
		Outcome() (store.Outcome, time.Duration)
	}
	var step interface{ Progress() (string, bool) }
	if errors.As(err, &step) {
		result.Progress, result.Continues = step.Progress()
	}
	switch {
	case err == nil:
		result.Outcome = store.Acknowledge
	case errors.As(err, &asked):
		result.Outcome, result.Delay = asked.Outcome()
	}
	return result
}
