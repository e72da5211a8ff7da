package rheohttp

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// An endpoint can ask for a delay, which uses up no attempt. This file makes sure that a delay requested by an old URL
// doesn't apply to its replacement, and that delays can't continue forever (LimitWaits).
//
// While a key is throttled, no handler runs for it, so a change of URL would go unnoticed. If an endpoint asks for a
// day, its key is therefore throttled for only ten minutes, and the full wait is stored in the event's Progress, where
// any process can read it. On redelivery, the handler looks up the URL. If the URL is unchanged, it throttles the key
// again without sending a request.

// findInterval is how often [NewWebhooks] looks up the URL of a throttled endpoint.
const findInterval = 10 * time.Minute

// longWait is a requested delay longer than findInterval. It is stored in the event's Progress.
type longWait struct {
	status   int
	url      string // hashed, because the URL may contain a token
	attempt  int
	until    time.Time
	nextFind time.Time
}

const longWaitFormat = "after status %d from URL %s in attempt %d, the next request is at %s and the URL is checked at %s"

func newLongWait(d *rheo.Delivery, to *target, status *StatusError) longWait {
	return longWait{status: status.Status, url: to.hashURL(), attempt: d.Attempt, until: time.Now().Add(status.throttleDelay())}
}

func (t *target) hashURL() string {
	sum := sha256.Sum256([]byte(t.url.String()))
	return fmt.Sprintf("%x", sum[:8])
}

// findLongWait returns the wait stored with the event, and whether it still applies. If the event is redelivered well
// before the next URL lookup (nextFind), an operator must have ended the wait.
func findLongWait(d *rheo.Delivery, to *target) (w longWait, ok bool) {
	const clockSkew = 5 * time.Second
	w, err := parseLongWait(d.Progress)
	isResumed := time.Until(w.nextFind) > clockSkew
	return w, err == nil && w.url == to.hashURL() && w.attempt == d.Attempt && !isResumed && time.Now().Before(w.until)
}

func parseLongWait(text string) (w longWait, err error) {
	var until, nextFind string
	if _, err := fmt.Sscanf(text, longWaitFormat, &w.status, &w.url, &w.attempt, &until, &nextFind); err != nil {
		return w, err
	}
	w.until, err = time.Parse(time.RFC3339, until)
	if err != nil {
		return w, err
	}
	w.nextFind, err = time.Parse(time.RFC3339, nextFind)
	return w, err
}

// throttleKey returns the handler result that throttles the key for the next part of the wait.
func (w longWait) throttleKey(status *StatusError) error {
	delay := min(time.Until(w.until), findInterval)
	until := w.until.Add(time.Second - 1) // round up, since the stored text has only whole seconds
	note := fmt.Sprintf(longWaitFormat, w.status, w.url, w.attempt, until.UTC().Format(time.RFC3339), time.Now().Add(delay).UTC().Format(time.RFC3339))
	return &throttleError{status: status, throttle: rheo.Throttle(delay), note: note}
}

// ErrWaitedTooLong means that an endpoint asked to delay an event that is already older than [LimitWaits] allows.
// The error also wraps a [StatusError].
var ErrWaitedTooLong = errors.New("the event is too old to wait without using an attempt")

// LimitWaits wraps a handler from [NewWebhooks] or [NewWebhook] so that an endpoint cannot postpone an event
// indefinitely. Without it, a maintenance page that responds with 503 and Retry-After keeps its events waiting
// forever.
//
// Once an event's Timestamp is older than maxAge, such a response counts as a failed attempt with
// [ErrWaitedTooLong], so the event becomes a dead letter after MaxAttempts. The delay then applies only to that
// event. It is the longer of the requested time and an exponential backoff that starts at one second, capped at an
// hour. Old events are still sent, and succeed as usual if the endpoint accepts them.
//
// If maxAge is 0 or less, there is no limit.
func LimitWaits(send rheo.Handler, maxAge time.Duration) rheo.Handler {
	const longestDelay = time.Hour
	return func(ctx context.Context, d *rheo.Delivery) error {
		err := send(ctx, d)
		var throttled *throttleError
		if maxAge <= 0 || !errors.As(err, &throttled) || d.Timestamp.IsZero() || time.Since(d.Timestamp) < maxAge {
			return err
		}
		backoff := time.Second << min(max(d.Attempt-1, 0), 12)
		delay := min(max(throttled.status.throttleDelay(), backoff), longestDelay)
		return rheo.RetryAfter(delay, fmt.Errorf("%w; %w", throttled.status, ErrWaitedTooLong))
	}
}
