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
	// MaxBytes limits the body of a request. The limit of the client for payloads applies, too. Default: 2 MiB.
	// If it is negative, the handler logs an error and answers 503, so that senders keep their events until you correct it.
	MaxBytes int64
	// Logger receives the errors of the store, which senders do not see. Default: [slog.Default].
	Logger *slog.Logger
	// AllowedOrigins has the senders whose OPTIONS handshake the handler accepts, with spaces between them, or "*" for all. Azure Event Grid
	// needs it: its origin is "eventgrid.azure.net". Anybody can claim an origin, so this is no login. Default: none.
	AllowedOrigins string
}

type cloudEventsHandler struct {
	stream  *rheo.Stream
	options CloudEventsOptions
	invalid error // why the options cannot be used
}

// NewCloudEventsHandler returns a handler that appends CloudEvents 1.0 to a stream, in binary mode or as structured JSON. It has no login:
// mount it behind yours.
//
//   - The ID of the event is SOURCE#ID, so a repeated request stores one event. If that is no valid ID, or the source contains
//     a #, it is a hash of both.
//   - The key is the attribute partitionkey, or else subject. Type and timestamp are the attributes type and time.
//   - The metadata has all attributes, with "ce_" before their names. Traceparent and tracestate keep their names.
//   - JSON data is the payload. Text becomes a JSON string. Other data becomes a JSON string in base64, and the metadata [MetadataEncoding]
//     says so.
//
// The status is 204 when the event is stored, and 5xx if the sender should try again. A 4xx status means that nothing was stored, and its
// body says why.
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

// requestError says why a request is refused.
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
		http.Error(w, "an event with this source and id is stored, and has other content; use a new id", http.StatusConflict)
	default:
		h.answerUnavailable(w, r, err)
	}
}

// answerUnavailable logs an error that is not the sender's fault, and asks the sender to try again.
func (h *cloudEventsHandler) answerUnavailable(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() == nil {
		h.options.Logger.LogAttrs(r.Context(), slog.LevelError, "cannot append a CloudEvent", slog.Any("error", err))
	}
	w.Header().Set("Retry-After", "1")
	http.Error(w, "the event may not be stored; send it again with the same id", http.StatusServiceUnavailable)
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
