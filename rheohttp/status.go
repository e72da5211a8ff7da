package rheohttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rheo-go/rheo"
)

// StatusError is returned when a webhook endpoint responds with a status other than 2xx.
//
// Most 4xx statuses reject the event, making it a dead letter immediately. The exceptions are those that point to
// the credentials, the URL or bad timing rather than to the event: 401, 403, 404, 405, 407, 408, 409, 410, 421,
// 423, 425 and 429. These, like all other statuses, cause a retry.
//
// Some of the retried responses throttle the whole endpoint, so that it receives no requests for a while and no
// attempts are used up; see [rheo.Throttle]:
//   - A Retry-After header throttles it for the requested time, up to a day.
//   - A 429 without that header throttles it for 5 seconds.
//   - A 410 (Gone) throttles it for at least 10 minutes. Its events wait until the endpoint is back or you
//     intervene.
//
// An endpoint can keep asking for delays forever, unless you use [LimitWaits].
type StatusError struct {
	Status int
	// Reply is the start of the response body, on one line. Any words from the URL's path or query are masked with ***.
	Reply string
	// RetryAfter is the value of the Retry-After header, clamped to between a second and a day, or 0 if there was none.
	RetryAfter time.Duration
}

// Error implements error.
func (e *StatusError) Error() string {
	text := fmt.Sprint("webhook: status ", e.Status)
	if e.Status/100 == 3 {
		return text + ": redirects are not followed; use the new URL"
	}
	if e.Reply != "" {
		text += ": " + e.Reply
	}
	return text
}

// Rejects reports whether the status makes the event a dead letter at once.
func (e *StatusError) Rejects() bool {
	switch e.Status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusProxyAuthRequired,
		http.StatusRequestTimeout, http.StatusConflict, http.StatusGone, http.StatusMisdirectedRequest, http.StatusLocked,
		http.StatusTooEarly, http.StatusTooManyRequests:
		return false
	}
	return e.Status/100 == 4
}

// newStatusError builds the error for a response from u, with a masked excerpt of its body.
func newStatusError(reply *http.Response, body []byte, u *url.URL) *StatusError {
	const (
		searched = 4000 // mask more than we show, because truncating first could leave part of a token
		shown    = 200
	)
	text := hideURL(string(body[:min(len(body), searched)]), u)
	words := strings.FieldsFunc(strings.ToValidUTF8(text, ""), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	line := strings.Join(words, " ")
	line = strings.ToValidUTF8(line[:min(len(line), shown)], "")
	return &StatusError{Status: reply.StatusCode, Reply: line, RetryAfter: parseRetryAfter(reply.Header)}
}

// throttleDelay returns how long the endpoint should be throttled, or 0 if it shouldn't be.
func (e *StatusError) throttleDelay() time.Duration {
	switch {
	case e.Rejects():
		return 0
	case e.Status == http.StatusGone:
		return max(e.RetryAfter, 10*time.Minute)
	case e.Status == http.StatusTooManyRequests:
		return cmp.Or(e.RetryAfter, 5*time.Second)
	}
	return e.RetryAfter
}

// outcomeOf converts a request's error into the handler's result, calling throttle if the endpoint asked for a delay.
func outcomeOf(err error, throttle func(time.Duration) error) error {
	var status *StatusError
	switch {
	case !errors.As(err, &status):
		return err
	case status.Rejects():
		return rheo.Reject(err)
	case status.throttleDelay() > 0:
		return &throttleError{status: status, throttle: throttle(status.throttleDelay())}
	}
	return err
}

// throttleError has the message of a StatusError and the effect of [rheo.Throttle].
type throttleError struct {
	status   *StatusError
	throttle error
	note     string // a formatted longWait, or empty
}

func (e *throttleError) Error() string { return e.status.Error() }

// ThrottleNote tells the consumer what to store in the event's Progress.
func (e *throttleError) ThrottleNote() string { return e.note }

func (e *throttleError) Unwrap() []error { return []error{e.status, e.throttle} }

// warnIfGone logs a 410 response, which would otherwise go unnoticed because it causes neither a failure nor a dead
// letter.
func warnIfGone(ctx context.Context, logger *slog.Logger, d *rheo.Delivery, err error, advice string) {
	var status *StatusError
	if errors.As(err, &status) && status.Status == http.StatusGone {
		logger.LogAttrs(ctx, slog.LevelWarn, "the endpoint of a webhook is gone (status 410), so its events wait; "+advice,
			slog.String("stream", d.Stream), slog.String("group", d.Group), slog.String("event", d.ID), slog.Duration("retry_in", status.throttleDelay()))
	}
}

// parseRetryAfter reads the Retry-After header, which is either a number of seconds or a date. It returns 0 if the
// header is missing or invalid.
func parseRetryAfter(header http.Header) time.Duration {
	const (
		shortest = time.Second
		longest  = 24 * time.Hour
	)
	text := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(max(time.Duration(seconds)*time.Second, shortest), longest)
	}
	until, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(header.Get("Date")) // use the server's clock, which may differ from ours
	if err != nil {
		now = time.Now()
	}
	return min(max(until.Sub(now), shortest), longest)
}
