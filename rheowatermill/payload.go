package rheowatermill

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A message's payload can be any bytes, but an event's payload must be JSON. Other payloads are wrapped in a JSON
// string, and a metadata entry records the encoding:
//
//	{"id":7}          unchanged
//	hello             "hello", with the encoding "text"
//	bytes FF 00       "/wA=", with the encoding "base64"

// MetadataEncoding is the event metadata entry that records how a payload was encoded when it was not JSON or must
// be preserved byte for byte. It is "text" for a plain JSON string, or "base64" for a base64-encoded one.
// Subscribers do not see this entry.
const MetadataEncoding = "rheo_watermill_encoding"

const (
	encodingText   = "text"
	encodingBase64 = "base64"
)

// encodePayload returns the payload as JSON. The encoding is empty if the payload was not wrapped.
func encodePayload(payload []byte, exact bool) (encoded json.RawMessage, encoding string) {
	if !exact && storeparts.CheckPayload(payload) == nil {
		return payload, ""
	}
	text := string(payload)
	encoding = encodingText
	if !utf8.ValidString(text) || strings.IndexByte(text, 0) >= 0 {
		text = base64.StdEncoding.EncodeToString(payload)
		encoding = encodingBase64
	}
	encoded, _ = json.Marshal(text) // cannot fail for a valid string
	return encoded, encoding
}

func decodePayload(encoded json.RawMessage, encoding string) ([]byte, error) {
	if encoding == "" {
		return encoded, nil
	}
	var text string
	if err := json.Unmarshal(encoded, &text); err != nil {
		return nil, fmt.Errorf("%w: the payload must be a string, because the event has the metadata %s: %w", rheo.ErrInvalid, MetadataEncoding, err)
	}
	switch encoding {
	case encodingText:
		return []byte(text), nil
	case encodingBase64:
		payload, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, fmt.Errorf("%w: the payload must be in base64, because the event has the metadata %s: %w", rheo.ErrInvalid, MetadataEncoding, err)
		}
		return payload, nil
	}
	return nil, fmt.Errorf("%w: the metadata %s is %q, which this version does not know", rheo.ErrInvalid, MetadataEncoding, encoding)
}
