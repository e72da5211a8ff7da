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
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
)

// This file builds, signs and posts requests for both NewWebhook and NewWebhooks. The signature covers the ID, the
// timestamp and the body, so that the receiver can authenticate a request and detect replay attacks.

const (
	defaultTimeout = 30 * time.Second
	// defaultUserAgent replaces net/http's default, which many firewalls block.
	defaultUserAgent = "Rheo-Webhooks"
	// maxReply limits the bytes read from a response's headers, and separately from its body.
	maxReply = 64 << 10
)

// target is a validated URL and its signing keys.
type target struct {
	url  *url.URL
	keys [][]byte
}

// parseTarget validates a URL and its secrets. Its errors quote neither, because the URL can contain credentials too.
func parseTarget(address string, secrets []string) (*target, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, fmt.Errorf("%w: the URL of a webhook must look like https://example.com/events", rheo.ErrInvalid)
	}
	if problem := findURLProblem(address, u); problem != "" {
		return nil, fmt.Errorf("%w: the URL of a webhook %s", rheo.ErrInvalid, problem)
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

// findURLProblem explains why a URL that [url.Parse] accepted is still unusable, or returns "" if the URL is fine.
func findURLProblem(address string, u *url.URL) string {
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	switch {
	case address != strings.TrimSpace(address):
		return "ends with a space; remove it"
	case strings.ContainsFunc(u.RawQuery, unicode.IsSpace): // net/http escapes the path but not the query
		return "has a space in its query; write it as %20"
	case err != nil || port == 0:
		return "has a port that is not between 1 and 65535"
	case !isHost(u.Hostname()):
		return "has a host that is neither a domain name nor an IP address"
	}
	return ""
}

// isHost reports whether host is an IP address or a plausible domain name. Non-ASCII letters are allowed, because
// net/http converts internationalized names.
func isHost(host string) bool {
	const longestName, longestLabel = 253, 63
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	isForbidden := func(r rune) bool {
		if r > unicode.MaxASCII {
			return unicode.IsSpace(r) || r == utf8.RuneError
		}
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_'
	}
	name := strings.TrimSuffix(host, ".")
	for label := range strings.SplitSeq(name, ".") {
		if label == "" || utf8.RuneCountInString(label) > longestLabel || strings.ContainsFunc(label, isForbidden) ||
			label != strings.Trim(label, "-") {
			return false
		}
	}
	isNumeric := strings.Trim(name, "0123456789.") == "" // a malformed IP address, such as 300.1.1.1
	return !isNumeric && utf8.RuneCountInString(name) <= longestName
}

const (
	secretPrefix = "whsec_"
	shortestKey  = 24
	longestKey   = 64
)

var errInvalidSecret = fmt.Errorf("%w: the secret of a webhook must be whsec_ and %d to %d random bytes in base64; "+
	"make one with: echo whsec_$(openssl rand -base64 32)", rheo.ErrInvalid, shortestKey, longestKey)

// newTransport returns a transport that keeps many idle connections per host, whereas [http.DefaultTransport] keeps
// two.
//
// A timeout closes an HTTP/1.1 connection but not an HTTP/2 connection, so later requests would keep using a dead
// connection, for example after a load balancer was replaced. The transport sends HTTP/2 pings to detect that.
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

type sender struct {
	client    http.Client
	timeout   time.Duration
	userAgent string
}

func newSender(client *http.Client, timeout time.Duration, userAgent string) (*sender, error) {
	if strings.ContainsFunc(userAgent, unicode.IsControl) {
		return nil, fmt.Errorf("%w: the option UserAgent is %q, must not have control characters", rheo.ErrInvalid, userAgent)
	}
	s := &sender{client: *client, timeout: timeout, userAgent: cmp.Or(strings.TrimSpace(userAgent), defaultUserAgent)}
	s.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s, nil
}

// post sends body with id as its webhook-id header. It returns a [StatusError] for any status other than 2xx.
func (s *sender) post(ctx context.Context, to *target, id string, body []byte) error {
	ctx, cancel := context.WithTimeoutCause(ctx, s.timeout, fmt.Errorf("no reply within %v: %w", s.timeout, context.DeadlineExceeded))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.url.String(), bytes.NewReader(body))
	if err != nil {
		return to.describeFailure(err)
	}
	request.Header = to.sign(id, body)
	request.Header.Set("User-Agent", s.userAgent)
	reply, err := s.client.Do(request)
	if err != nil {
		return to.describeFailure(err)
	}
	defer func() { _ = reply.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(reply.Body, maxReply)) // the status decides, even if the body is cut short
	if reply.StatusCode/100 == 2 {
		return nil
	}
	return newStatusError(reply, text, to.url)
}

// describeFailure strips the URL from a request's error. The underlying error is masked too, because it can quote the
// URL, for example from a response that isn't valid HTTP.
func (t *target) describeFailure(err error) error {
	var withURL *url.Error
	if errors.As(err, &withURL) {
		err = withURL.Err
	}
	return &sendError{text: hideURL(err.Error(), t.url), cause: err}
}

// sign returns the headers that the Standard Webhooks specification requires.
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

// messageID returns the webhook-id, which receivers use to detect redeliveries. The event's ID is unsuitable, because
// it may contain a dot, which the specification forbids, and because it is not unique across keys and streams.
func messageID(e *rheo.Event) string {
	sum := sha256.Sum256([]byte(e.Stream + "\x00" + e.Key + "\x00" + e.ID))
	return fmt.Sprintf("msg_%x", sum[:16])
}

// publicBody is what customers receive: the three fields that Standard Webhooks recommends, plus the event's ID.
type publicBody struct {
	Type      string          `json:"type"`
	Timestamp time.Time       `json:"timestamp"`
	Data      json.RawMessage `json:"data"`
	ID        string          `json:"id"`
}

func newPublicBody(e *rheo.Event) publicBody {
	return publicBody{Type: e.Type, Timestamp: e.Timestamp, Data: e.Payload, ID: e.ID}
}

// fullBody is what NewWebhook sends to the user's own services.
type fullBody struct {
	publicBody
	Key       string            `json:"key"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Stream    string            `json:"stream"`
	Partition int               `json:"partition"`
	Sequence  int64             `json:"sequence"`
	Attempt   int               `json:"attempt"`
}

// encodeBody encodes body as JSON. An error rejects the event, since retrying cannot help.
func encodeBody[T publicBody | fullBody](body T) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil {
		return nil, rheo.Reject(fmt.Errorf("webhook: encode the event: %w", err))
	}
	return bytes.TrimSuffix(encoded.Bytes(), []byte("\n")), nil
}
