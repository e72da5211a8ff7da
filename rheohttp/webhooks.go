package rheohttp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/rheo-go/rheo"
)

// Endpoint is where one customer receives webhooks.
type Endpoint struct {
	// URL must start with https:// or http://.
	URL string
	// Secrets are used to sign the requests; generate them with [NewSecret]. There is usually just one, but during
	// a rotation you pass both the old and the new secret.
	Secrets []string
}

// Check returns [rheo.ErrInvalid] if a secret is malformed or the URL is unusable, for example because its query
// contains a space or its port is 99999. Call it before you save a customer's input. It does not resolve the host,
// because the address is checked on every connection.
func (e Endpoint) Check() error {
	_, err := parseTarget(e.URL, e.Secrets)
	return err
}

// NewSecret returns a random secret for an [Endpoint].
func NewSecret() string {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return secretPrefix + base64.StdEncoding.EncodeToString(key)
}

// ErrDisabled means that an endpoint should not receive events. Return it from the function that you pass to
// [NewWebhooks].
var ErrDisabled = errors.New("the endpoint is disabled")

// WebhooksOptions configures [NewWebhooks].
type WebhooksOptions struct {
	// Timeout limits each request, including reading the response. An unresponsive endpoint occupies a handler for
	// this long. Default: 15s.
	Timeout time.Duration
	// AllowAddress reports whether the handler may connect to an address. Set it for tests on your own machine, or if
	// your customers are in your private network. Default: [IsPublic].
	AllowAddress func(netip.Addr) bool
	// Transport receives the default transport, which checks addresses, and returns the one to use. Modify it to
	// configure certificates or a proxy, or wrap it to add tracing or headers. With a proxy, only the proxy's own
	// address is checked, so the proxy must block private destinations. Optional.
	Transport func(*http.Transport) http.RoundTripper
	// UserAgent is the User-Agent header, which lets recipients allow your requests through their firewall. Set it
	// to your product's name, such as "Acme-Webhooks/1.0". Default: "Rheo-Webhooks".
	UserAgent string
	// Logger receives a warning when an endpoint responds with 410 (Gone). Default: [slog.Default].
	Logger *slog.Logger
}

// NewWebhooks returns a handler that posts each event to the endpoint for its key, signed according to Standard
// Webhooks. Use it for URLs that your customers choose. Append one copy of an event per endpoint, with the
// endpoint's ID as the key, so that per-key ordering, rate limits, pauses and replays each apply to one endpoint.
// See docs/guides/webhooks.md for a walkthrough.
//
// The handler calls find before each attempt, and every 10 minutes while an endpoint is throttled, so that a new
// URL is not held up by a delay that the old one requested. If find returns [ErrDisabled], the event is
// acknowledged without a request. Any other error is treated like an error from a [rheo.Handler]. Events without a
// key are rejected.
//
// The request body is a JSON object with only the fields id, type, timestamp and data (the payload). The response
// status determines what happens to the event; see [StatusError]. Redirects are not followed.
//
// To prevent server-side request forgery (SSRF), the handler connects only to public addresses and ignores proxy
// environment variables. An attempt to reach any other address fails with [ErrAddressRefused].
func NewWebhooks(find func(ctx context.Context, key string) (Endpoint, error), options *WebhooksOptions) (rheo.Handler, error) {
	var o WebhooksOptions
	if options != nil {
		o = *options
	}
	if find == nil {
		return nil, fmt.Errorf("%w: the function that finds an endpoint must not be nil", rheo.ErrInvalid)
	}
	if o.Timeout < 0 {
		return nil, fmt.Errorf("%w: WebhooksOptions.Timeout is %v, must not be negative", rheo.ErrInvalid, o.Timeout)
	}
	o.Timeout = cmp.Or(o.Timeout, 15*time.Second)
	if o.AllowAddress == nil {
		o.AllowAddress = IsPublic
	}
	transport := newTransport(o.Timeout)
	transport.MaxIdleConns = 1000 // with many hosts, idle connections could exhaust file descriptors
	transport.DialContext = (&net.Dialer{Timeout: o.Timeout, Control: checkBeforeConnect(o.AllowAddress)}).DialContext
	client := &http.Client{Transport: transport}
	if o.Transport != nil {
		client.Transport = o.Transport(transport)
	}
	if client.Transport == nil { // http.Client would fall back to a transport without address checks
		return nil, fmt.Errorf("%w: WebhooksOptions.Transport has returned nil", rheo.ErrInvalid)
	}
	sender, err := newSender(client, o.Timeout, o.UserAgent)
	if err != nil {
		return nil, err
	}
	w := &webhooks{sender: sender, find: find, logger: cmp.Or(o.Logger, slog.Default())}
	return w.deliver, nil
}

type webhooks struct {
	sender *sender
	find   func(ctx context.Context, key string) (Endpoint, error)
	logger *slog.Logger
}

// deliver implements [rheo.Handler].
func (w *webhooks) deliver(ctx context.Context, d *rheo.Delivery) error {
	if d.Key == "" {
		return rheo.Reject(fmt.Errorf("webhook: %w: the event has no key; append it with its endpoint as the key", rheo.ErrInvalid))
	}
	endpoint, err := w.find(ctx, d.Key)
	if errors.Is(err, ErrDisabled) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("webhook: find the endpoint: %w", err)
	}
	to, err := parseTarget(endpoint.URL, endpoint.Secrets)
	if err != nil {
		return fmt.Errorf("webhook: %w", err) // retry, since the customer may correct the endpoint
	}
	if wait, ok := findLongWait(d, to); ok {
		return wait.throttleKey(&StatusError{Status: wait.status, RetryAfter: time.Until(wait.until)})
	}
	body, err := encodeBody(newPublicBody(&d.Event))
	if err != nil {
		return err
	}
	err = w.sender.post(ctx, to, messageID(&d.Event), body)
	warnIfGone(ctx, w.logger, d, err, "change its URL or disable it, and they resume within 10 minutes")
	// If the endpoint asks for a delay, as with status 429, throttle only its key so that other customers aren't
	// affected.
	var status *StatusError
	if errors.As(err, &status) && status.throttleDelay() > findInterval {
		return newLongWait(d, to, status).throttleKey(status)
	}
	return outcomeOf(err, rheo.Throttle)
}
