package rheohttp

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
	"github.com/rheo-go/rheo/store"
)

// A CloudEvent arrives in one of two modes. In binary mode, its attributes are headers such as ce-type, and the body is
// the data. In structured mode, the body is a JSON object that contains both. This file parses either mode into a
// cloudEvent, and converts that to a Rheo event.

// MetadataEncoding is the metadata entry that is set to "base64" when a CloudEvent's data is neither JSON nor text.
const MetadataEncoding = "rheo_http_encoding"

type cloudEvent struct {
	attributes map[string]string
	payload    json.RawMessage
	isBase64   bool
}

func badRequestf(format string, args ...any) error {
	return refusef(http.StatusBadRequest, format, args...)
}

func parseBinary(header http.Header, body []byte) (cloudEvent, error) {
	e := cloudEvent{attributes: make(map[string]string)}
	for headerName, values := range header {
		name, ok := strings.CutPrefix(strings.ToLower(headerName), "ce-")
		if !ok {
			continue
		}
		if len(values) != 1 {
			return e, badRequestf("the header ce-%.40s must be sent once", name)
		}
		e.attributes[name] = decodeHeader(values[0])
		if !utf8.ValidString(e.attributes[name]) {
			return e, badRequestf("the header ce-%.40s must be UTF-8", name)
		}
	}
	if len(e.attributes) == 0 {
		return e, badRequestf("this is not a CloudEvent; send the headers ce-specversion, ce-id, ce-source and ce-type, " +
			"or a body with Content-Type: application/cloudevents+json")
	}
	if contentType := header.Get("Content-Type"); contentType != "" {
		e.attributes["datacontenttype"] = contentType
	}
	err := e.setData(body)
	return e, err
}

var (
	quotedString = regexp.MustCompile(`^"((?:[^"\\]|\\.)*)"$`)
	quotedPair   = regexp.MustCompile(`\\(.)`)
)

// decodeHeader unquotes and percent-decodes a header value. Some senders don't encode at all, so a value that fails to
// decode, such as "100%", is returned as is.
func decodeHeader(value string) string {
	if match := quotedString.FindStringSubmatch(value); match != nil {
		value = quotedPair.ReplaceAllString(match[1], "$1")
	}
	if decoded, err := url.PathUnescape(value); err == nil {
		return decoded
	}
	return value
}

func parseStructured(body []byte) (cloudEvent, error) {
	e := cloudEvent{attributes: make(map[string]string)}
	if err := jsonscan.Validate(body); err != nil { // encoding/json would silently replace invalid UTF-8
		return e, badRequestf("the body must be JSON: %v", err)
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(body, &members) != nil {
		return e, badRequestf("the body must be one JSON object")
	}
	for name, raw := range members {
		text, isString := jsonscan.String(raw)
		switch {
		case string(raw) == "null":
		case name == "data":
			e.payload = raw
		case isString:
			e.attributes[name] = text
		case raw[0] == '{' || raw[0] == '[':
			return e, badRequestf("the attribute %.40q must be a string, a number or a boolean", name)
		default:
			e.attributes[name] = string(raw)
		}
	}
	encoded, ok := e.attributes["data_base64"]
	if !ok {
		return e, nil
	}
	delete(e.attributes, "data_base64")
	data, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || e.payload != nil {
		return e, badRequestf("data_base64 must be in base64, and cannot be combined with data")
	}
	err = e.setData(data)
	return e, err
}

// setData converts data to a JSON payload according to its content type.
func (e *cloudEvent) setData(data []byte) error {
	contentType := e.attributes["datacontenttype"]
	mediaType := mediaTypeOf(contentType)
	notJSON := jsonscan.Validate(data)
	switch {
	case len(data) == 0:
	case hasFormat(mediaType, "json") && notJSON != nil:
		return badRequestf("the data must be JSON, because its type is %.80s: %v", mediaType, notJSON)
	case hasFormat(mediaType, "json"), mediaType == "" && notJSON == nil:
		e.payload = data
	case isUTF8Text(contentType) && utf8.Valid(data) && bytes.IndexByte(data, 0) < 0:
		e.payload = rheo.JSON(string(data))
	default:
		e.payload = rheo.JSON(base64.StdEncoding.EncodeToString(data))
		e.isBase64 = true
	}
	return nil
}

func mediaTypeOf(contentType string) string {
	mediaType, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(mediaType))
}

func hasFormat(mediaType, format string) bool {
	return strings.HasSuffix(mediaType, "/"+format) || strings.HasSuffix(mediaType, "+"+format)
}

func isUTF8Text(contentType string) bool {
	mediaType, parameters, _ := mime.ParseMediaType(contentType)
	charset := strings.ToLower(parameters["charset"])
	return (strings.HasPrefix(mediaType, "text/") || hasFormat(mediaType, "xml")) && (charset == "" || charset == "utf-8" || charset == "us-ascii")
}

var attributeName = regexp.MustCompile(`^[a-zA-Z0-9]+$`)

func (e *cloudEvent) toEvent() (rheo.Event, error) {
	a := e.attributes
	for _, name := range []string{"specversion", "id", "source", "type"} {
		if a[name] == "" {
			return rheo.Event{}, badRequestf("the attribute %s is missing", name)
		}
	}
	if a["specversion"] != "1.0" {
		return rheo.Event{}, badRequestf("specversion is %.40q, must be 1.0", a["specversion"])
	}
	event := rheo.Event{
		ID: joinID(a["source"], a["id"]), Type: a["type"], Key: cmp.Or(a["partitionkey"], a["subject"]), Payload: e.payload,
		Metadata: make(map[string]string, len(a)),
	}
	if text, ok := a["time"]; ok {
		var err error
		if event.Timestamp, err = time.Parse(time.RFC3339Nano, strings.ToUpper(text)); err != nil {
			return rheo.Event{}, badRequestf("time is %.40q, must look like 2026-12-24T18:00:00Z", text)
		}
	}
	for name, value := range a {
		if !attributeName.MatchString(name) {
			return rheo.Event{}, badRequestf("the name of the attribute %.40q must have only letters and digits", name)
		}
		if name != "traceparent" && name != "tracestate" {
			name = "ce_" + name
		}
		event.Metadata[name] = value
	}
	if e.isBase64 {
		event.Metadata[MetadataEncoding] = "base64"
	}
	return event, nil
}

// joinID combines source and id into an event ID, because a CloudEvent's id is unique only within its source.
func joinID(source, id string) string {
	joined := source + "#" + id
	isInvalid := func(r rune) bool { return !unicode.IsPrint(r) }
	if len(joined) <= store.MaxNameBytes && !strings.Contains(source, "#") && !strings.ContainsFunc(joined, isInvalid) {
		return joined
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(source+"\x00"+id)))
}
