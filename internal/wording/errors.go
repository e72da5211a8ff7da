package wording

import (
	"regexp"
	"strconv"
	"strings"
)

var placeInSource = regexp.MustCompile(`[\w.-]+\.go:\d+`)

// Headline returns an error as one line. Of the stack of a panic it keeps only the place.
func Headline(text string) string {
	first, stack := SplitStack(text)
	if place := placeInSource.FindString(stack); place != "" && !strings.Contains(first, place) {
		first += " (at " + place + ")"
	}
	return JoinLines(first)
}

// SplitStack separates the error of a handler that has panicked from its stack. Other errors have no stack.
// The text comes from panic.go of package consumer, and is stored with failed events.
func SplitStack(text string) (message, stack string) {
	if !strings.HasPrefix(text, "handler panicked: ") {
		return text, ""
	}
	message, stack, _ = strings.Cut(text, "\n")
	return message, stack
}

// JoinLines replaces everything by spaces that could break a line or change its direction.
func JoinLines(s string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
}
