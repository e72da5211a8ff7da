package rheohttp_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	address = "http://ann:hunter2@localhost/events?token=hunter2"
	secret  = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"
)

var quiet = slog.New(slog.DiscardHandler)

// transport answers requests without a network.
type transport func(r *http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func deliver(t *testing.T, d *rheo.Delivery, answer transport) error {
	t.Helper()
	handler, err := rheohttp.NewWebhook(address, secret, &rheohttp.WebhookOptions{Client: &http.Client{Transport: answer}, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	return handler(t.Context(), d)
}

// outcomeOf returns what the result of a handler asks for. The delay is 0 if the group decides.
func outcomeOf(err error) (store.Outcome, time.Duration) {
	var asked interface {
		Outcome() (store.Outcome, time.Duration)
	}
	switch {
	case err == nil:
		return store.Acknowledge, 0
	case errors.As(err, &asked):
		return asked.Outcome()
	}
	return store.Retry, 0
}

func TestStatuses(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		statuses   []int
		retryAfter string
		want       store.Outcome
		delay      time.Duration
	}{
		{[]int{200, 202, 204}, "5", store.Acknowledge, 0},
		{[]int{400, 413, 422}, "5", store.Reject, 0},
		{[]int{301, 302, 307, 308, 401, 403, 404, 408, 409, 500, 503}, "", store.Retry, 0},
		{[]int{429}, "", store.Release, 5 * time.Second},
		{[]int{410}, "", store.Release, 10 * time.Minute},
		{[]int{410}, "5", store.Release, 10 * time.Minute},
		{[]int{403, 429, 503}, "120", store.Release, 2 * time.Minute},
		{[]int{503}, "Mon, 01 Jan 2001 00:03:00 GMT", store.Release, 3 * time.Minute},
		{[]int{503}, "Sun, 31 Dec 2000 00:00:00 GMT", store.Release, time.Second},
		{[]int{503}, "99999999999999999999999", store.Release, 24 * time.Hour},
		{[]int{429, 503}, "0", store.Release, time.Second},
		{[]int{503}, "-5", store.Retry, 0},
		{[]int{503}, "soon", store.Retry, 0},
	} {
		for _, status := range tt.statuses {
			requests := 0
			err := deliver(t, &rheo.Delivery{Attempt: 1}, func(*http.Request) (*http.Response, error) {
				requests++
				return &http.Response{StatusCode: status, Body: http.NoBody, Header: http.Header{
					"Retry-After": {tt.retryAfter}, "Date": {"Mon, 01 Jan 2001 00:00:00 GMT"}, "Location": {"/moved"},
				}}, nil
			})
			if got, delay := outcomeOf(err); got != tt.want || delay != tt.delay || requests != 1 {
				t.Errorf("%d, Retry-After %q: %s after %v, %d requests", status, tt.retryAfter, got, delay, requests)
			}
		}
	}
}

// endless is a body that never ends.
type endless struct{ read int }

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, "no \x1b\r\n\xffstreet ")
	e.read += n
	return n, nil
}

func TestEndlessReply(t *testing.T) {
	t.Parallel()
	body := new(endless)
	err := deliver(t, &rheo.Delivery{}, func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusBadGateway, Body: io.NopCloser(body)}, nil
	})
	if text := err.Error(); !strings.HasPrefix(text, "webhook: status 502: no street no street") || len(text) > 250 || body.read > 64<<10 {
		t.Errorf("after %d bytes: %q", body.read, text)
	}
}

func TestSilentService(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := deliver(t, &rheo.Delivery{}, func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, context.Cause(r.Context())
		})
		if got, _ := outcomeOf(err); got != store.Retry || time.Since(began) != 30*time.Second || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s after %v: %v", got, time.Since(began), err)
		}
	})
}

func TestTextStaysOutOfHeaders(t *testing.T) {
	t.Parallel()
	const text = "a.b\r\nX-Admin: yes"
	requests := make(chan http.Header, 10)
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r.Header }))
	defer service.Close()
	handler, err := rheohttp.NewWebhook(service.URL, secret, nil)
	if err != nil {
		t.Fatal(err)
	}
	ids := make(map[string]bool)
	for attempt, key := range []string{text, text, "other"} {
		event := rheo.Event{ID: text, Key: key, Type: text, Metadata: map[string]string{text: text}}
		if err := handler(t.Context(), &rheo.Delivery{Event: event, Attempt: attempt}); err != nil {
			t.Fatal(err)
		}
		header := <-requests
		var all strings.Builder
		if _ = header.Write(&all); strings.Contains(all.String(), "Admin") || strings.Contains(header.Get("Webhook-Id"), ".") {
			t.Errorf("headers %v", header)
		}
		ids[header.Get("Webhook-Id")] = true
	}
	if len(ids) != 2 {
		t.Errorf("two events have the IDs %v", ids)
	}
}

func TestInvalidWebhooks(t *testing.T) {
	t.Parallel()
	for _, tt := range [][2]string{
		{"", secret},
		{"localhost:8080/hunter2", secret},
		{"ftp://localhost", secret},
		{"http://:80", secret},
		{"http://ann:hunter2@local host", secret},
		{address, ""},
		{address, "whsec_"},
		{address, "hunter2"},
		{address, "whsec_hunter22"},
		{address, secret + " hunter2"},
	} {
		if _, err := rheohttp.NewWebhook(tt[0], tt[1], nil); !errors.Is(err, rheo.ErrInvalid) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", tt, err)
		}
	}
}
