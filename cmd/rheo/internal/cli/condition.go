package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// This file parses --where conditions. It rejects input that probably doesn't mean what the user intended, such as two
// conditions joined by "and", because conditions also select events to erase or replay.

// parseCondition parses 'FIELD OP VALUE', with optional spaces around OP:
//
//	payload.properties.mag >= 5
//	type="quarry blast"
//	payload.properties.net in ["us", "ak"]
//	metadata.tenant exists
//
// VALUE is JSON, text in single quotes, or else literal text. In FIELD, a backslash escapes a space or an operator
// character.
func parseCondition(s string) (rheo.Condition, error) {
	field, rest := cutField(strings.TrimSpace(s))
	if field == "" {
		return rheo.Condition{}, fmt.Errorf("%q has no field; write 'FIELD OP VALUE'", s)
	}
	op, value, err := cutOperator(strings.TrimSpace(rest))
	if err != nil {
		return rheo.Condition{}, fmt.Errorf("%q %w", s, err)
	}
	c := rheo.Condition{Field: field, Op: op}
	if c.Value, err = parseValue(field, op, strings.TrimSpace(value)); err != nil {
		return rheo.Condition{}, fmt.Errorf("%q %w", s, err)
	}
	return c, nil
}

const operatorCharacters = "=!<>"

// cutField splits s at the first unescaped space or operator character.
func cutField(s string) (field, rest string) {
	const ends = " \t" + operatorCharacters
	isMetadata := strings.HasPrefix(s, "metadata.")
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && i+1 < len(s):
			// Rheo unescapes payload paths itself, but takes metadata names literally, so we must unescape those here.
			if !isMetadata || !strings.ContainsRune(ends, rune(s[i+1])) {
				b.WriteByte(s[i])
			}
			i++
			b.WriteByte(s[i])
		case strings.IndexByte(ends, s[i]) >= 0:
			return b.String(), s[i:]
		default:
			b.WriteByte(s[i])
		}
	}
	return b.String(), ""
}

func cutOperator(s string) (op, value string, err error) {
	if s == "" {
		return "", "", errors.New("has no operator; use one of = != > >= < <= in exists")
	}
	n := len(s) - len(strings.TrimLeft(s, operatorCharacters))
	if n == 0 {
		n = strings.IndexAny(s, " \t[\"{")
		if n < 0 {
			n = len(s)
		}
	}
	op = s[:n]
	switch op {
	case "=", "!=", ">", ">=", "<", "<=", "in", "exists":
		return op, s[n:], nil
	case "==":
		return "", "", errors.New("has the operator ==; write = instead")
	}
	return "", "", fmt.Errorf("has the operator %q; use one of = != > >= < <= in exists", s[:n])
}

// secondCondition matches a value that seems to contain another condition, such as "x and total > 5".
var secondCondition = regexp.MustCompile(`(?i)\s(and|or|&&|\|\|)\s+\S+?\s*([=!<>]|\s(in|exists)\b)`)

// singleQuoted matches a SQL string literal.
var singleQuoted = regexp.MustCompile(`^'([^']|'')*'$`)

func parseValue(field, op, text string) (any, error) {
	switch {
	case op == "exists" && text != "":
		return nil, errors.New("has a value after exists, which takes none")
	case op == "exists":
		return nil, nil
	case text == "":
		return nil, errors.New(`has no value; for an empty string, write ""`)
	}
	value, isJSON := decodeJSON([]byte(text))
	if err := jsonscan.ValidateText([]byte(text)); isJSON && err != nil {
		return nil, fmt.Errorf("has damaged text in its value: %w", err)
	}
	list, isList := value.([]any)
	switch {
	case op == "in" && !isList:
		return nil, errors.New(`needs a JSON list after in, such as type in ["a", "b"]`)
	case op == "in":
		for i := range list {
			var err error
			if list[i], err = convertValue(field, list[i]); err != nil {
				return nil, err
			}
		}
		return list, nil
	case text == "''":
		return nil, errors.New(`has no value in its quotes; for an empty string, write ""`)
	case singleQuoted.MatchString(text):
		value = strings.ReplaceAll(text[1:len(text)-1], "''", "'")
	case !isJSON && secondCondition.MatchString(text):
		return nil, errors.New("has several conditions; write one --where for each, or put the value in quotes if it is a single string")
	case !isJSON:
		value = text
	}
	return convertValue(field, value)
}

// decodeJSON decodes exactly one JSON value, preserving numbers as json.Number.
func decodeJSON(text []byte) (value any, ok bool) {
	d := json.NewDecoder(strings.NewReader(string(text)))
	d.UseNumber()
	if d.Decode(&value) != nil {
		return nil, false
	}
	_, err := d.Token()
	return value, errors.Is(err, io.EOF)
}

// convertValue converts a value to the field's type. Most fields outside the payload are strings, where 7 means "7".
func convertValue(field string, value any) (any, error) {
	switch value.(type) {
	case []any, map[string]any:
		return nil, errors.New("compares with a list or an object; a value is text, a number, true, false or null")
	}
	switch {
	case field == "timestamp":
		return parseTime(fmt.Sprint(value))
	case field == "id" || field == "key" || field == "type" || strings.HasPrefix(field, "metadata."):
		if value == nil {
			return "null", nil
		}
		return fmt.Sprint(value), nil
	}
	return value, nil
}
