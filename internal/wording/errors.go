package wording

import (
	"regexp"
	"strconv"
	"strings"
)

var sourceLocation = regexp.MustCompile(`[\w.-]+\.go:\d+`)

// Headline formats an error message as one line. For a panic, it reduces the stack trace to the first file and line
// number.
func Headline(text string) string {
	first, stack := SplitStack(text)
	if location := sourceLocation.FindString(stack); location != "" && !strings.Contains(first, location) {
		first += " (at " + location + ")"
	}
	return JoinLines(first)
}

// SplitStack splits the error of a panicked handler into its message and stack trace. For other errors the stack is
// empty. The format is defined in package consumer's panic.go, and is stored with failed events.
func SplitStack(text string) (message, stack string) {
	if !strings.HasPrefix(text, "handler panicked: ") {
		return text, ""
	}
	message, stack, _ = strings.Cut(text, "\n")
	return message, stack
}

// JoinLines replaces every unprintable character with a space, including those that could break a line or reverse the
// text direction.
func JoinLines(s string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
}
