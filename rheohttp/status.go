package rheohttp

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/rheo-go/rheo"
)

// StatusError is the error of a webhook whose reply has another status than 2xx.
//
// A 4xx status rejects the event, so it becomes a dead letter at once. Exceptions are those that blame the login, the address or the moment,
// and not the event: 401, 403, 404, 405, 407, 408, 409, 421, 423, 425 and 429. They retry the event, as all other statuses do.
//
// If the reply has the header Retry-After, the next attempt waits at least so long, up to a day. The wait also doubles with each attempt,
// from a second up to an hour, so that "Retry-After: 1" does not use up all attempts in a short outage.
type StatusError struct {
	Status int
	// Reply is the beginning of the body, as one line.
	Reply string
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
		http.StatusRequestTimeout, http.StatusConflict, http.StatusMisdirectedRequest, http.StatusLocked, http.StatusTooEarly,
		http.StatusTooManyRequests:
		return false
	}
	return e.Status/100 == 4
}

// outcomeOf returns what a handler returns for the reply.
func outcomeOf(reply *http.Response, body []byte, attempt int) error {
	if reply.StatusCode/100 == 2 {
		return nil
	}
	const shown = 200
	words := strings.FieldsFunc(strings.ToValidUTF8(string(body[:min(len(body), shown)]), ""), func(r rune) bool {
		return r == ' ' || !unicode.IsPrint(r)
	})
	err := &StatusError{Status: reply.StatusCode, Reply: strings.Join(words, " ")}
	if err.Rejects() {
		return rheo.Reject(err)
	}
	if wait, ok := parseRetryAfter(reply.Header); ok {
		const doublings = 12 // of a second, to pass an hour
		return rheo.RetryAfter(max(wait, min(time.Second<<min(max(attempt-1, 0), doublings), time.Hour)), err)
	}
	return err
}

// parseRetryAfter reads the header Retry-After, which has seconds or a time.
func parseRetryAfter(header http.Header) (wait time.Duration, ok bool) {
	const longest = 24 * time.Hour
	text := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, longest), true
	}
	until, err := http.ParseTime(text)
	now, noDate := http.ParseTime(header.Get("Date")) // the clock of the service may differ from ours
	if noDate != nil {
		now = time.Now()
	}
	return min(until.Sub(now), longest), err == nil
}
