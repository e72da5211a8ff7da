package rheohttp

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// WebhookOptions configures [NewWebhook].
type WebhookOptions struct {
	// Client sends the requests. Set it for a proxy, for certificates, or to add headers in its transport. Its CheckRedirect is ignored.
	// Default: a client that keeps a connection open for each handler.
	Client *http.Client
	// Timeout limits a request together with its reply. Default: 30s.
	Timeout time.Duration
}

// maxReply is how many bytes of a reply are read, of its header and of its body.
const maxReply = 64 << 10

type webhook struct {
	url     string
	keys    [][]byte
	client  http.Client
	timeout time.Duration
}

// NewWebhook returns a handler that posts each event to a URL, signed as Standard Webhooks specifies (https://www.standardwebhooks.com).
// Run it in a [rheo.Consumer]. The service behind the URL then gets the retries and the order of the group.
//
// The secret is "whsec_" and 24 to 64 random bytes in base64. To replace a secret without a pause, pass the old and the new one with a space
// between them.
//
// The body is a JSON object with type, timestamp, data (the payload), id, key, metadata, stream, partition, sequence and attempt. The header
// webhook-id is the same for each delivery of an event. It is a hash, so no text of the event is in a header.
//
// The status of the reply decides what becomes of the event; see [StatusError]. Redirects are not followed.
func NewWebhook(address, secret string, options *WebhookOptions) (rheo.Handler, error) {
	var o WebhookOptions
	if options != nil {
		o = *options
	}
	// The errors name neither the URL nor the secret, because both can have a password.
	if u, err := url.Parse(address); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, fmt.Errorf("%w: the URL of a webhook must look like https://example.com/events", rheo.ErrInvalid)
	}
	if o.Timeout < 0 {
		return nil, fmt.Errorf("%w: WebhookOptions.Timeout is %v, must not be negative", rheo.ErrInvalid, o.Timeout)
	}
	keys, err := parseSecrets(secret)
	if err != nil {
		return nil, err
	}
	if o.Client == nil {
		o.Client = newClient()
	}
	w := &webhook{url: address, keys: keys, client: *o.Client, timeout: cmp.Or(o.Timeout, 30*time.Second)}
	w.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return w.deliver, nil
}

// newClient returns a client that keeps more than the two idle connections of [http.DefaultClient].
func newClient() *http.Client {
	const idleConnections, idleTimeout = 256, 90 * time.Second
	return &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: idleConnections, IdleConnTimeout: idleTimeout, MaxResponseHeaderBytes: maxReply,
	}}
}

func parseSecrets(text string) ([][]byte, error) {
	const shortest, longest = 24, 64
	invalid := fmt.Errorf("%w: the secret of a webhook must be whsec_ and %d to %d random bytes in base64; "+
		"make one with: echo whsec_$(openssl rand -base64 32)", rheo.ErrInvalid, shortest, longest)
	var keys [][]byte
	for secret := range strings.FieldsSeq(text) {
		key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
		if err != nil || len(key) < shortest || len(key) > longest {
			return nil, invalid
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, invalid
	}
	return keys, nil
}

// webhookBody begins with the three fields that Standard Webhooks recommends.
type webhookBody struct {
	Type      string            `json:"type"`
	Timestamp time.Time         `json:"timestamp"`
	Data      json.RawMessage   `json:"data"`
	ID        string            `json:"id"`
	Key       string            `json:"key"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Stream    string            `json:"stream"`
	Partition int               `json:"partition"`
	Sequence  int64             `json:"sequence"`
	Attempt   int               `json:"attempt"`
}

// deliver implements [rheo.Handler].
func (w *webhook) deliver(ctx context.Context, d *rheo.Delivery) error {
	ctx, cancel := context.WithTimeoutCause(ctx, w.timeout, fmt.Errorf("no reply within %v: %w", w.timeout, context.DeadlineExceeded))
	defer cancel()
	request, err := w.newRequest(ctx, d)
	if err != nil {
		return rheo.Reject(err)
	}
	reply, err := w.client.Do(request)
	if withURL := (*url.Error)(nil); errors.As(err, &withURL) {
		err = withURL.Err // people read the reason, and the URL can have a token
	}
	if err != nil {
		return fmt.Errorf("webhook: %w", err)
	}
	defer func() { _ = reply.Body.Close() }()
	body, _ := io.ReadAll(io.LimitReader(reply.Body, maxReply)) // the status counts, also if the body breaks off
	return outcomeOf(reply, body, d.Attempt)
}

func (w *webhook) newRequest(ctx context.Context, d *rheo.Delivery) (*http.Request, error) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(webhookBody{d.Type, d.Timestamp, d.Payload, d.ID, d.Key, d.Metadata, d.Stream, d.Partition, d.Sequence, d.Attempt})
	if err != nil {
		return nil, fmt.Errorf("webhook: encode the event: %w", err)
	}
	body.Truncate(body.Len() - len("\n"))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, &body)
	if err != nil {
		return nil, err
	}
	id, now := messageID(&d.Event), strconv.FormatInt(time.Now().Unix(), 10)
	signatures := make([]string, len(w.keys))
	for i, key := range w.keys {
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%s.%s", id, now, body.Bytes())
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Webhook-Id", id)
	request.Header.Set("Webhook-Timestamp", now)
	request.Header.Set("Webhook-Signature", strings.Join(signatures, " "))
	return request, nil
}

// messageID returns what services use to notice a second delivery. The ID of the event would not do: it can have a dot, which the
// specification forbids, and an event with another key or in another stream can have the same one.
func messageID(e *rheo.Event) string {
	sum := sha256.Sum256([]byte(e.Stream + "\x00" + e.Key + "\x00" + e.ID))
	return fmt.Sprintf("msg_%x", sum[:16])
}
