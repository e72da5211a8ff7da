package rheohttp

import (
	"bytes"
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

// This file has what NewWebhook and NewWebhooks share: it builds the body of a request, signs it, and posts it. The
// signature covers the ID, the time and the body, so the receiver can tell that the request is yours and is not an old
// one.

const (
	defaultTimeout = 30 * time.Second
	// maxReply is how many bytes of a reply are read, of its header and of its body.
	maxReply = 64 << 10
)

// target is a URL that was checked, and the keys that sign its requests.
type target struct {
	url  *url.URL
	keys [][]byte
}

// parseTarget returns errors that name neither the URL nor a secret, because both can have a password.
func parseTarget(address string, secrets []string) (*target, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, fmt.Errorf("%w: the URL of a webhook must look like https://example.com/events", rheo.ErrInvalid)
	}
	if len(secrets) == 0 {
		return nil, errInvalidSecret
	}
	t := &target{url: u}
	for _, secret := range secrets {
		key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, secretPrefix))
		if err != nil || len(key) < shortestKey || len(key) > longestKey {
			return nil, errInvalidSecret
		}
		t.keys = append(t.keys, key)
	}
	return t, nil
}

const (
	secretPrefix = "whsec_"
	shortestKey  = 24
	longestKey   = 64
)

var errInvalidSecret = fmt.Errorf("%w: the secret of a webhook must be whsec_ and %d to %d random bytes in base64; "+
	"make one with: echo whsec_$(openssl rand -base64 32)", rheo.ErrInvalid, shortestKey, longestKey)

// newTransport returns a transport for requests with this timeout. It keeps more than the two idle connections of [http.DefaultTransport].
//
// With HTTP/1.1, a request that times out closes its connection. With HTTP/2 it does not, and all later requests would use a connection that
// has become silent, as behind a load balancer that was replaced. So the transport sends pings, and closes the connection if one gets no answer.
func newTransport(timeout time.Duration) *http.Transport {
	const (
		idleConnections = 256
		idleTimeout     = 90 * time.Second
	)
	return &http.Transport{
		MaxIdleConnsPerHost: idleConnections, IdleConnTimeout: idleTimeout, MaxResponseHeaderBytes: maxReply, TLSHandshakeTimeout: timeout,
		ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: timeout / 2, PingTimeout: timeout / 2},
	}
}

// sender posts signed requests.
type sender struct {
	client  http.Client
	timeout time.Duration
}

func newSender(client *http.Client, timeout time.Duration) *sender {
	s := &sender{client: *client, timeout: timeout}
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s
}

// post returns nil for the status 2xx, and a [StatusError] for all others. The header webhook-id gets the id.
func (s *sender) post(ctx context.Context, to *target, id string, body []byte) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.timeout, fmt.Errorf("no reply within %v: %w", s.timeout, context.DeadlineExceeded))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.url.String(), bytes.NewReader(body))
	if err != nil {
		return to.describeFailure(err)
	}
	request.Header = to.sign(id, body)
	reply, err := s.client.Do(request)
	if err != nil {
		return to.describeFailure(err)
	}
	defer func() { _ = reply.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(reply.Body, maxReply)) // the status counts, also if the body breaks off
	if reply.StatusCode/100 == 2 {
		return nil
	}
	return newStatusError(reply, text, to.url)
}

// describeFailure removes the URL from the error of a request. Its cause may have the URL once more, for example from a reply that is not HTTP.
func (t *target) describeFailure(err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		err = withURL.Err
	}
	return &sendError{text: hideURL(err.Error(), t.url), cause: err}
}

// sign returns the headers that Standard Webhooks specifies.
func (t *target) sign(id string, body []byte) http.Header {
	now := strconv.FormatInt(time.Now().Unix(), 10)
	signatures := make([]string, len(t.keys))
	for i, key := range t.keys {
		mac := hmac.New(sha256.New, key)
		fmt.Fprintf(mac, "%s.%s.%s", id, now, body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return http.Header{
		"Content-Type":      {"application/json"},
		"Webhook-Id":        {id},
		"Webhook-Timestamp": {now},
		"Webhook-Signature": {strings.Join(signatures, " ")},
	}
}

// messageID returns what services use to notice a second delivery. The ID of the event would not do: it can have a dot, which the
// specification forbids, and an event with another key or in another stream can have the same one.
func messageID(e *rheo.Event) string {
	sum := sha256.Sum256([]byte(e.Stream + "\x00" + e.Key + "\x00" + e.ID))
	return fmt.Sprintf("msg_%x", sum[:16])
}

// publicBody has the three fields that Standard Webhooks recommends, and the ID.
type publicBody struct {
	Type      string          `json:"type"`
	Timestamp time.Time       `json:"timestamp"`
	Data      json.RawMessage `json:"data"`
	ID        string          `json:"id"`
}

func newPublicBody(e *rheo.Event) publicBody {
	return publicBody{Type: e.Type, Timestamp: e.Timestamp, Data: e.Payload, ID: e.ID}
}

// fullBody is for your own services.
type fullBody struct {
	publicBody
	Key       string            `json:"key"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Stream    string            `json:"stream"`
	Partition int               `json:"partition"`
	Sequence  int64             `json:"sequence"`
	Attempt   int               `json:"attempt"`
}

// encodeBody returns an error that rejects the event.
func encodeBody[T publicBody | fullBody](body T) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil {
		return nil, rheo.Reject(fmt.Errorf("webhook: encode the event: %w", err))
	}
	return bytes.TrimSuffix(encoded.Bytes(), []byte("\n")), nil
}
