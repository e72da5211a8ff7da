// Package settings reads and updates the stored settings of streams and groups. You need it only to write a store.
//
// A later release of Rheo may have written the settings, for example before a rollback. Decoding them into
// structs and encoding them again would drop any fields that only that release knows. A store therefore
// keeps the settings as one JSON document, and delegates every change to this package:
//
//	stored, err := settings.DecodeGroup(document)            // {"max_attempts":25,"future":5}
//	changed, err := settings.EnsureGroup(ctx, wanted)(stored) // wanted has MaxAttempts 3
//	changed.Document()                                        // {"max_attempts":3,"future":5,"last_change":{...}}
//
// If the document has changed, write it under a lock or with a compare-and-swap, and start over after a conflict.
// Because Rheo itself defines the settings and their rules, your store needs no changes when Rheo
// adds one.
//
// Always pass the call's context, which carries the change back to the client for logging, and set RecordsChanges
// in your capabilities.
package settings

import (
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
)

// KeepUnknown encodes value as JSON, preserving every field of the stored document, at any depth, that the type T does
// not know.
func KeepUnknown[T any](document string, value T) (string, error) {
	encoded, err := json.Marshal(value)
	if err != nil || document == "" {
		return string(encoded), err
	}
	var decoded T
	if err := json.Unmarshal([]byte(document), &decoded); err != nil {
		return "", err
	}
	reencoded, err := json.Marshal(decoded)
	if err != nil {
		return "", err
	}
	stored, storedErr := parseTree(document)
	known, knownErr := parseTree(string(reencoded))
	next, nextErr := parseTree(string(encoded))
	if err := errors.Join(storedErr, knownErr, nextErr); err != nil {
		return "", err
	}
	if reflect.DeepEqual(stored, known) {
		return string(encoded), nil // nothing is unknown, so keep the struct's field order
	}
	encoded, err = json.Marshal(addUnknown(stored, known, next))
	return string(encoded), err
}

// parseTree decodes JSON into maps, slices and scalars, without rounding numbers.
func parseTree(text string) (tree any, err error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&tree)
	return tree, err
}

// addUnknown copies into next the fields that this release does not know. It finds them by comparing stored with known,
// which is the same document after a round trip through the struct.
func addUnknown(stored, known, next any) any {
	switch stored := stored.(type) {
	case map[string]any:
		return addUnknownFields(stored, known, next)
	case []any:
		knownList, _ := known.([]any)
		nextList, _ := next.([]any)
		// Match list elements by content, so that an unchanged element keeps its unknown fields even if it has moved.
		for i, element := range nextList {
			at := slices.IndexFunc(knownList, func(other any) bool { return isSameObject(element, other) })
			if at >= 0 && at < len(stored) {
				nextList[i] = stored[at]
			}
		}
	}
	return next
}

func isSameObject(a, b any) bool {
	_, isObject := a.(map[string]any)
	return isObject && reflect.DeepEqual(a, b)
}

func addUnknownFields(stored map[string]any, known, next any) any {
	knownFields, _ := known.(map[string]any)
	fields, isObject := next.(map[string]any)
	if !isObject {
		fields = make(map[string]any)
	}
	for name, value := range stored {
		knownValue, isKnown := knownFields[name]
		nextValue, isSet := fields[name]
		if !isKnown && !isSet {
			fields[name] = value
			continue
		}
		if merged := addUnknown(value, knownValue, nextValue); merged != nil {
			fields[name] = merged
		}
	}
	if !isObject && (next != nil || len(fields) == 0) {
		return next
	}
	return fields
}

// orEmptyObject substitutes "{}" for an empty document, since early releases stored some streams and groups without
// one.
func orEmptyObject(document string) []byte { return []byte(cmp.Or(document, "{}")) }
