package rheohttp

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"

	"github.com/rheo-go/rheo"
)

// CloudEventsOptions configures [NewCloudEventsHandler].
type CloudEventsOptions struct {
	// MaxBytes limits the size of a request body. The client's MaxPayload also applies. Default: 2 MiB. If MaxBytes
	// is negative, the handler logs an error and responds with 503, so that senders keep their events until you
	// correct it.
	MaxBytes int64
	// Logger receives store errors, which are not revealed to senders. Default: [slog.Default].
	Logger *slog.Logger
	// AllowedOrigins is a space-separated list of the senders whose OPTIONS handshake is accepted, or "*" for all.
	// Azure Event Grid requires it, with the origin "eventgrid.azure.net". Anyone can claim an origin, so this is
	// not authentication. Default: none.
	AllowedOrigins string
}

type cloudEventsHandler struct {
	stream  *rheo.Stream
	options CloudEventsOptions
	invalid error // set if the options are invalid
}

// NewCloudEventsHandler returns a handler that accepts CloudEvents 1.0, in binary or structured JSON mode, and
// appends them to a stream. It does not authenticate requests, so mount it behind your own middleware.
//
// A CloudEvent is converted as follows:
//   - The ID is SOURCE#ID, so a repeated request stores only one event. If that is not a valid ID, or the source
//     contains a #, a hash of the two is used instead.
//   - The key comes from the partitionkey attribute, falling back to subject. The type and timestamp come from the
//     type and time attributes.
//   - All attributes are copied to the metadata with a "ce_" prefix, except that traceparent and tracestate keep
//     their names.
//   - JSON data becomes the payload, and text becomes a JSON string. Any other data becomes a base64-encoded JSON
//     string, marked by the [MetadataEncoding] entry.
//
// The handler responds with 204 once the event is stored, and with 5xx if the sender should retry. A 4xx response
// means that nothing was stored, and its body explains why.
func NewCloudEventsHandler(stream *rheo.Stream, options *CloudEventsOptions) http.Handler {
	h := &cloudEventsHandler{stream: stream}
	if options != nil {
		h.options = *options
	}
	h.options.MaxBytes = cmp.Or(h.options.MaxBytes, 2<<20)
	h.options.Logger = cmp.Or(h.options.Logger, slog.Default())
	if h.options.MaxBytes < 0 {
		h.invalid = fmt.Errorf("%w: CloudEventsOptions.MaxBytes is %d, must not be negative", rheo.ErrInvalid, h.options.MaxBytes)
	}
	return h
}

type requestError struct {
	status int
	text   string
}

func (e *requestError) Error() string { return e.text }

func refusef(status int, format string, args ...any) error {
	return &requestError{status, fmt.Sprintf(format, args...)}
}

// ServeHTTP implements [http.Handler].
func (h *cloudEventsHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.invalid != nil {
		h.answerUnavailable(w, r, h.invalid)
		return
	}
	if r.Method == http.MethodOptions && h.options.AllowedOrigins != "" {
		h.answerHandshake(w, r)
		return
	}
	event, err := h.readEvent(w, r)
	if err == nil {
		_, err = h.stream.Append(r.Context(), event)
	}
	var refused *requestError
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.As(err, &refused):
		http.Error(w, refused.text, refused.status)
	case errors.Is(err, rheo.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, rheo.ErrConflict):
		http.Error(w, "an event with this source and id already exists with different content; use a new id", http.StatusConflict)
	default:
		h.answerUnavailable(w, r, err)
	}
}

// answerUnavailable logs an error that is not the sender's fault, and asks the sender to retry.
func (h *cloudEventsHandler) answerUnavailable(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() == nil {
		h.options.Logger.LogAttrs(r.Context(), slog.LevelError, "cannot append a CloudEvent", slog.Any("error", err))
	}
	w.Header().Set("Retry-After", "1")
	http.Error(w, "the event may not have been stored; send it again with the same id", http.StatusServiceUnavailable)
}

func (h *cloudEventsHandler) readEvent(w http.ResponseWriter, r *http.Request) (rheo.Event, error) {
	if r.Method != http.MethodPost && r.Method != http.MethodPut {
		w.Header().Set("Allow", h.allowedMethods())
		return rheo.Event{}, refusef(http.StatusMethodNotAllowed, "use POST")
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return rheo.Event{}, refusef(http.StatusUnsupportedMediaType, "Content-Encoding is %.40q; send the body uncompressed", encoding)
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, h.options.MaxBytes))
	if tooLarge := (*http.MaxBytesError)(nil); errors.As(err, &tooLarge) {
		return rheo.Event{}, refusef(http.StatusRequestEntityTooLarge, "the body is too large; the limit is %d bytes", tooLarge.Limit)
	}
	if err != nil {
		return rheo.Event{}, refusef(http.StatusRequestTimeout, "the body has not arrived completely; send the event again")
	}
	var received cloudEvent
	mediaType := mediaTypeOf(r.Header.Get("Content-Type"))
	switch {
	case mediaType == "application/cloudevents+json":
		received, err = parseStructured(body)
	case strings.HasPrefix(mediaType, "application/cloudevents"):
		err = refusef(http.StatusUnsupportedMediaType, "Content-Type is %.80q; send one event, in binary mode or as application/cloudevents+json",
			mediaType)
	default:
		received, err = parseBinary(r.Header, body)
	}
	if err != nil {
		return rheo.Event{}, err
	}
	return received.toEvent()
}
