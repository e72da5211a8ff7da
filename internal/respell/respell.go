// Package respell guesses what somebody meant by a condition that matches nothing. For example, payload.zip = 10115
// finds no event if the payloads have the text "10115". The dashboard and the command line try the guess, and mention
// it if it matches.
package respell

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

// A Guess is a condition that may have been meant.
type Guess struct {
	rheo.Condition
	// Finding completes a sentence that begins with "3 events have".
	Finding string
	// IsReplacement is false if the condition only proves the finding, and selects more than the user wants.
	IsReplacement bool
}

// Condition returns a likely alternative to c, if there is one.
func Condition(c rheo.Condition) (guess Guess, ok bool) {
	guess.Condition = c
	_, isNumber := c.Value.(json.Number)
	switch {
	case c.Op == "exists" || c.Op == "!=":
		return guess, false
	case c.Op == "in":
		values, _ := c.Value.([]any)
		others := make([]any, len(values))
		for i := range values {
			others[i] = respellValue(&c, values[i])
		}
		guess.Value = others
		ok = !slices.Equal(values, others)
	case c.Op != "=" && isNumber && isInPayload(&c):
		guess.Op = ">="
		guess.Value = ""
		guess.Finding = fmt.Sprintf("text at %s, and a number is compared only with numbers.", c.Field)
		return guess, true
	default:
		guess.Value = respellValue(&c, c.Value)
		ok = guess.Value != c.Value
	}
	kind := "the value"
	if _, isText := guess.Value.(string); isText {
		kind = "the text"
	}
	guess.Finding = fmt.Sprintf("%s %s at %s.", kind, rheo.JSON(guess.Value), c.Field)
	guess.IsReplacement = true
	return guess, ok
}

// Stray is like [Condition], but guesses only if the value has stray quotes or spaces. Trying a guess repeats the search,
// and this way a search that is typed correctly costs nothing extra.
func Stray(c rheo.Condition) (guess Guess, ok bool) {
	text, _ := c.Value.(string)
	if _, hasStray := trimStray(text); !hasStray {
		return guess, false
	}
	return Condition(c)
}

func trimStray(text string) (bare string, hasStray bool) {
	bare = strings.Trim(text, "\"'`“”„‘’«» \t\u00a0")
	return bare, bare != text && bare != ""
}

func isInPayload(c *rheo.Condition) bool { return strings.HasPrefix(c.Field, "payload") }

// respellValue strips stray quotes and spaces from a string. Otherwise it adds a space to a key, since that is hard to
// see in the stored one, or converts a payload's value between a number and a string.
func respellValue(c *rheo.Condition, value any) any {
	text, isText := value.(string)
	bare, hasStray := trimStray(text)
	switch {
	case hasStray:
		return bare
	case c.Field == "key" && (c.Op == "=" || c.Op == "in"):
		return text + " "
	case !isInPayload(c):
		return value
	case !isText:
		return string(rheo.JSON(value))
	case json.Valid([]byte(text)) && !strings.ContainsAny(text, "[{"):
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // the text is valid
	}
	return value
}
