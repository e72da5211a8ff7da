// Package reasons finds out which errors of handlers have the same cause. The dashboard and the command line use it, so that both show
// the same reasons.
//
// The reason of "order 1041 has no address" and its many relatives is "order … has no address". Statuses such as 404 and 429, and the
// places of panics, always stay: they need different repairs.
package reasons

import (
	"iter"
	"net/http"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
)

// Anything stands for the part of a reason that differs between its errors.
const Anything = "…"

// Group returns the reason of each error. Errors have the same reason if they differ only in quoted text or in words with a digit, and if
// they have more than three different values there.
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

// values has the different texts that similar errors have in one place.
type values struct {
	distinct map[string]bool // at most maxCodes + 1
	statuses int             // how many of them are HTTP statuses of failures
	isCode   bool            // they follow a word such as "code"
}

// maxCodes is how many different codes a service plausibly answers with. More are the numbers of things.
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

// areCauses reports whether each value stands for a cause of its own, and not for the event that has failed.
func (v *values) areCauses() bool {
	const few = 3
	n := len(v.distinct)
	return n <= few || n <= maxCodes && (v.isCode || 4*v.statuses >= 3*n)
}

// Match reports whether an error has a reason that [Group] has returned. If so, it also returns what the error has in place of each
// [Anything].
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

// Contains reports whether an error contains what a person has typed or copied from a reason. [Anything] stands for any text.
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

// Headline returns an error as one line. Of the stack of a panic it keeps only the place.
func Headline(text string) string { return wording.Headline(text) }

// SplitStack separates the error of a handler that has panicked from its stack. Other errors have no stack.
func SplitStack(text string) (message, stack string) { return wording.SplitStack(text) }
