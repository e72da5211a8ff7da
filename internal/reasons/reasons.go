// Package reasons groups handler errors that have the same cause. The dashboard and the rheo command both use it,
// so that they show the same reasons.
//
// For example, "order 1041 has no address" and similar errors are reduced to the reason "order … has no address".
// Status codes such as 404 and 429 and the locations of panics are always preserved, because they call for
// different fixes.
package reasons

import (
	"iter"
	"net/http"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
)

// Anything is the placeholder for the part of a reason that varies between errors.
const Anything = "…"

// Group maps each error to its reason. Errors share a reason if they differ only in quoted text or in words that
// contain a digit, and the varying part has more than three distinct values.
func Group(errors iter.Seq[string]) map[string]string {
	type place struct {
		pattern string // the error without its variable parts
		index   int
	}
	parsed := make(map[string][]string)
	seen := make(map[place]*values)
	for text := range errors {
		if parsed[text] != nil {
			continue
		}
		parts := splitVariable(Headline(text))
		parsed[text] = parts
		pattern := joinFixed(parts)
		for i := 1; i < len(parts); i += 2 {
			at := place{pattern, i}
			if seen[at] == nil {
				seen[at] = &values{distinct: make(map[string]bool), isCode: endsWithLabel(parts[i-1], codeLabels)}
			}
			seen[at].add(parts[i])
		}
	}
	reasons := make(map[string]string, len(parsed))
	for text, parts := range parsed {
		pattern := joinFixed(parts)
		for i := 1; i < len(parts); i += 2 {
			if !seen[place{pattern, i}].areCauses() {
				parts[i] = Anything
			}
		}
		reasons[text] = strings.Join(parts, "")
	}
	return reasons
}

// values collects the distinct texts that similar errors have in one variable part.
type values struct {
	distinct map[string]bool // at most maxCodes + 1
	statuses int             // how many values are HTTP statuses of 300 or above
	isCode   bool            // the values follow a word such as "code"
}

// maxCodes is how many different codes a service plausibly returns. More distinct values are probably IDs.
const maxCodes = 16

func (v *values) add(value string) {
	if v.distinct[value] || len(v.distinct) > maxCodes {
		return
	}
	v.distinct[value] = true
	if n, _ := strconv.Atoi(value); n >= http.StatusMultipleChoices && http.StatusText(n) != "" {
		v.statuses++
	}
}

// areCauses reports whether the values distinguish causes, like status codes, instead of identifying events.
func (v *values) areCauses() bool {
	const few = 3
	n := len(v.distinct)
	return n <= few || n <= maxCodes && (v.isCode || 4*v.statuses >= 3*n)
}

// Match reports whether an error matches a reason returned by [Group]. If so, it also returns the text that each
// [Anything] matched.
func Match(text, reason string) (differs []string, ok bool) {
	for i, part := range splitVariable(Headline(text)) {
		reason, ok = strings.CutPrefix(reason, part)
		if !ok && i%2 == 1 {
			reason, ok = strings.CutPrefix(reason, Anything)
			differs = append(differs, strings.Trim(part, `"'`))
		}
		if !ok {
			return nil, false
		}
	}
	return differs, reason == ""
}

// IsWritable reports whether the rheo command reads a reason, or a search text, as it is written. The command refuses a
// blank flag, and takes "-" for the empty error.
func IsWritable(text string) bool {
	text = strings.TrimSpace(text)
	return text != "" && strings.ReplaceAll(text, Anything, "") != "-"
}

// Contains reports whether an error contains the search text, in which [Anything] acts as a wildcard.
func Contains(text, typed string) bool {
	contains := func(text string) (found bool) {
		for part := range strings.SplitSeq(typed, Anything) {
			_, text, found = strings.Cut(text, part)
			if !found {
				return false
			}
		}
		return true
	}
	return contains(wording.JoinLines(text)) || contains(Headline(text))
}

// ContainsFold is like [Contains], but ignores letter case.
func ContainsFold(text, typed string) bool {
	return Contains(strings.ToLower(text), strings.ToLower(typed))
}

// Headline returns an error as a single line, reducing a panic's stack trace to its location.
func Headline(text string) string { return wording.Headline(text) }

// SplitStack splits the error from a panicking handler into its message and stack trace. For other errors, stack is
// empty.
func SplitStack(text string) (message, stack string) { return wording.SplitStack(text) }
