package storetest

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases pass invalid input to each call. The error must name the offending field, nothing may change, and all
// stores must refuse the same input.

func inputCases() []testCase {
	return []testCase{
		{name: "an invalid stream is refused", run: invalidStream},
		{name: "an invalid event is refused", run: invalidEvent},
		{name: "an invalid payload is refused", run: invalidPayload},
		{name: "one invalid event refuses its batch", run: invalidEventInBatch},
		{name: "an invalid query is refused", run: invalidQuery},
		{name: "an invalid group is refused", run: invalidGroup},
		{name: "an invalid replay and an invalid position are refused", run: invalidReplay},
		{name: "every call refuses an invalid name", run: invalidNameInCalls},
		{name: "everything up to the limits is stored", run: inputAtLimits},
		{name: "special characters have no meaning in a name", isLarge: true, run: difficultNamesWork},
		{name: "invalid options are refused", run: invalidOptions},
	}
}

// invalidInput is an invalid call, and the field that its error must name.
type invalidInput struct {
	what  string
	field string
	call  func(ctx context.Context) error
}

// checkInputs fails the test unless each call returns ErrInvalid, names its field and changes nothing. It then appends
// an event to check that the store still works.
func (s *subject) checkInputs(inputs []invalidInput) {
	s.Helper()
	before := s.describeAll()
	for _, in := range inputs {
		s.checkInvalid(in.what, in.call(s.Context()), in.field)
	}
	equal(s, "everything after the invalid calls", s.describeAll(), before)
	stream, err := s.client.EnsureStream(s.Context(), "afterwards", nil)
	s.noError(err)
	_, err = stream.Append(s.Context(), newEvent("e1"))
	s.noError(err)
	s.appendEvents(newEvent("afterwards"))
}

func invalidStream(s *subject) {
	s.createStream(1)
	var inputs []invalidInput
	ensure := func(what, field, name string, c rheo.StreamConfig) {
		inputs = append(inputs, invalidInput{what, field, func(ctx context.Context) error {
			_, err := s.client.EnsureStream(ctx, name, &c)
			return err
		}})
	}
	for what, name := range invalidNames {
		ensure(what, "stream", name, rheo.StreamConfig{})
	}
	for _, n := range []int{-1, store.MaxPartitions + 1, math.MaxInt} {
		ensure(fmt.Sprint(n, " partitions"), "Partitions", "new", rheo.StreamConfig{Partitions: n})
	}
	s.checkInputs(inputs)
}

func (s *subject) appendInputs(field string, events map[string]rheo.Event) []invalidInput {
	var inputs []invalidInput
	for what, e := range events {
		inputs = append(inputs, invalidInput{what, field, func(ctx context.Context) error {
			_, err := s.stream.Append(ctx, e)
			return err
		}})
	}
	return inputs
}

func invalidEvent(s *subject) {
	s.createStream(2)
	var inputs []invalidInput
	add := func(field string, events map[string]rheo.Event) {
		inputs = append(inputs, s.appendInputs(field, events)...)
	}
	for what, text := range invalidNames {
		if text != "" {
			add("id", map[string]rheo.Event{"an ID with " + what: {ID: text}})
			add("type", map[string]rheo.Event{"a type with " + what: {Type: text}})
		}
		add("metadata name", map[string]rheo.Event{"a metadata name with " + what: {Metadata: map[string]string{text: "v"}}})
	}
	add("key", map[string]rheo.Event{
		"a key that is too long": {Key: strings.Repeat("x", store.MaxKeyBytes+1)}, "a key with a NUL": {Key: "a\x00"}, "a key with invalid UTF-8": {Key: "\xff"},
	})
	add("metadata[k]", map[string]rheo.Event{
		"a metadata value that is too long":   {Metadata: map[string]string{"k": strings.Repeat("x", store.MaxMetadataBytes+1)}},
		"a metadata value with a NUL":         {Metadata: map[string]string{"k": "\x00"}},
		"a metadata value with invalid UTF-8": {Metadata: map[string]string{"k": "\xc3\x28"}},
	})
	half := strings.Repeat("x", store.MaxMetadataBytes/2)
	add("metadata", map[string]rheo.Event{"metadata that are too long together": {Metadata: map[string]string{"a": half, "b": half}}})
	add("timestamp", map[string]rheo.Event{
		"the year 10000": {Timestamp: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}, "the year 0": {Timestamp: time.Date(0, 12, 31, 0, 0, 0, 0, time.UTC)},
		"the year -5000": {Timestamp: time.Date(-5000, 1, 1, 0, 0, 0, 0, time.UTC)}, "the far future": {Timestamp: time.Unix(1<<60, 0)},
	})
	for _, p := range []int{-1, 2, min(1<<40, math.MaxInt)} {
		inputs = append(inputs, invalidInput{fmt.Sprint("partition ", p), "partition", func(ctx context.Context) error {
			_, err := s.stream.AppendTo(ctx, p, newEvent("e"))
			return err
		}})
	}
	s.checkInputs(inputs)
}

// invalidPayloads are either malformed JSON, or valid JSON that some databases cannot store.
var invalidPayloads = map[string]string{
	"nothing": "", "a blank": " ", "a word": "hello", "NaN": "NaN", "Infinity": "Infinity", "minus infinity": "-Infinity", "half an object": `{"a":`,
	"half a string": `"a`, "two values": "1 2", "a trailing comma": "[1,]", "a comment": "1 // one", "single quotes": "'a'", "a name without quotes": "{a:1}",
	"a leading zero": "01", "a plus sign": "+1", "only a point": ".5", "a trailing point": "5.", "hexadecimal": "0x10", "an exponent without digits": "1e",
	"a number out of range": "1e400", "a number that is too small": "1e-400", "a number that is far too small": "-1e-99999999",
	"a number far out of range": "-1e999999999", "a capital literal": "True", "undefined": "undefined",
	"a NUL escape": `"a\u0000b"`, "a NUL escape in a name": `{"a\u0000":1}`, "a raw NUL": "\"a\x00b\"", "a raw newline in a string": "\"a\nb\"",
	"a lone high surrogate": `"\ud83d"`, "a lone low surrogate": `"\ude80"`, "surrogates in the wrong order": `"\ude80\ud83d"`,
	"a lone surrogate in a name": `{"\ud800x":1}`, "invalid UTF-8": "\"\xff\"", "an encoded surrogate": "\"\xed\xa0\x80\"", "half a character": "\"\xe2\x82\"",
	"an unknown escape": `"\x41"`, "a short escape": `"\u12"`, "a byte order mark": "\xef\xbb\xbf1",
	"arrays that are too deep":  strings.Repeat("[", 65) + strings.Repeat("]", 65),
	"objects that are too deep": strings.Repeat(`{"a":`, 65) + "1" + strings.Repeat("}", 65), "a million brackets": strings.Repeat("[", 1_000_000),
	"a missing colon": `{"a" 1}`, "an additional bracket": "[1]]", "mixed brackets": "[1}", "a missing comma": "[1 2]",
}

func invalidPayload(s *subject) {
	s.createStream(1)
	events := make(map[string]rheo.Event)
	for what, payload := range invalidPayloads {
		events[what] = rheo.Event{Payload: json.RawMessage(payload)}
	}
	events["a value that JSON cannot encode"] = rheo.Event{Payload: rheo.JSON(func() {})}
	s.checkInputs(s.appendInputs("payload", events))

	const limit = 1 << 20
	_, err := s.stream.Append(s.Context(), rheo.Event{Payload: []byte(`"` + strings.Repeat("x", limit-1) + `"`)})
	s.checkInvalid("a payload that is too large", err, fmt.Sprint(limit))
	small := rheo.New(s.store, &rheo.Options{MaxPayload: 10}).Stream(s.stream.Name())
	_, err = small.Append(s.Context(), rheo.Event{Payload: []byte(`"123456789"`)})
	s.checkInvalid("a payload that is larger than MaxPayload", err, "limit is 10")
	_, err = small.Append(s.Context(), rheo.Event{Payload: []byte(`"12345678"`)})
	s.noError(err)
}

func invalidEventInBatch(s *subject) {
	s.createStream(2)
	bad := rheo.Event{ID: "bad one", Payload: []byte(`{`)}
	_, err := s.stream.Append(s.Context(), append(newEvents("e1", "e2"), bad, newEvent("e3"))...)
	s.checkInvalid("a batch", err, "payload")
	s.checkInvalid("a batch", err, "event 3 of 4")
	s.checkInvalid("a batch", err, "bad one")
	equal(s, "events stored", len(s.allIDs()), 0)
	_, err = s.stream.Append(s.Context(), make([]rheo.Event, store.MaxBatch+1)...)
	s.checkInvalid("a batch that is too large", err, fmt.Sprint(store.MaxBatch))
	s.appendEvents(newEvent("e1"))
}
