package rheohttp

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// WebhookOptions configures [NewWebhook].
type WebhookOptions struct {
	// Client sends the requests. Set it to use a proxy or custom certificates, or to add headers in its transport.
	// Its CheckRedirect is ignored. If it uses HTTP/2, set HTTP2.SendPingTimeout on the transport so that dead
	// connections are detected. Default: a client that keeps one connection open per handler.
	Client *http.Client
	// Timeout limits each request, including reading the response. Default: 30s.
	Timeout time.Duration
	// UserAgent is the User-Agent header, which lets recipients allow your requests through their firewall. Set it
	// to your product's name, such as "Acme-Webhooks/1.0". Default: "Rheo-Webhooks".
	UserAgent string
	// Logger receives a warning when an endpoint responds with 410 (Gone). Default: [slog.Default].
	Logger *slog.Logger
}

// NewWebhook returns a handler that posts each event to a URL, signed according to Standard Webhooks
// (https://www.standardwebhooks.com). Run it in a [rheo.Consumer], and deliveries follow the group's retry policy
// and ordering.
//
// It is meant for your own services, because it connects to any address and sends every field of the event. For
// URLs supplied by customers, use [NewWebhooks].
//
// The secret is "whsec_" followed by 24 to 64 random bytes in base64. To rotate it without downtime, pass the old
// and new secrets separated by a space.
//
// The request body is a JSON object with the fields type, timestamp, data (the payload), id, key, metadata, stream,
// partition, sequence and attempt. The webhook-id header is the same for every delivery of an event. It is a hash,
// so none of the event's content appears in a header.
//
// The response status determines what happens to the event; see [StatusError]. If the service asks for a delay, the
// whole group waits in all processes, so give each URL its own group. Redirects are not followed.
func NewWebhook(address, secret string, options *WebhookOptions) (rheo.Handler, error) {
	var o WebhookOptions
	if options != nil {
		o = *options
	}
	to, err := parseTarget(address, strings.Fields(secret))
	if err != nil {
		return nil, err
	}
	if o.Timeout < 0 {
		return nil, fmt.Errorf("%w: WebhookOptions.Timeout is %v, must not be negative", rheo.ErrInvalid, o.Timeout)
	}
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	if o.Client == nil {
		transport := newTransport(o.Timeout)
		transport.Proxy = http.ProxyFromEnvironment
		o.Client = &http.Client{Transport: transport}
	}
	sender, err := newSender(o.Client, o.Timeout, o.UserAgent)
	if err != nil {
		return nil, err
	}
	w := &webhook{sender: sender, to: to, logger: cmp.Or(o.Logger, slog.Default())}
	return w.deliver, nil
}

type webhook struct {
	sender *sender
	to     *target
	logger *slog.Logger
}

// deliver implements [rheo.Handler].
func (w *webhook) deliver(ctx context.Context, d *rheo.Delivery) error {
	body, err := encodeBody(fullBody{
		publicBody: newPublicBody(&d.Event),
		Key:        d.Key, Metadata: d.Metadata, Stream: d.Stream, Partition: d.Partition, Sequence: d.Sequence, Attempt: d.Attempt,
	})
	if err != nil {
		return err
	}
	err = w.sender.post(ctx, w.to, messageID(&d.Event), body)
	warnIfGone(ctx, w.logger, d, err, "change its URL, and end the wait with rheo group resume")
	return outcomeOf(err, rheo.ThrottleGroup) // all keys share the endpoint
}
