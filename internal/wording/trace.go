package wording

import (
	"slices"
	"strings"
)

// MoreWithKey begins the note of a trace that has reached its limit of events per key.
const MoreWithKey = "More events have this key."

// HasMoreWithKey reports whether a trace with these notes would have more events with a higher limit.
func HasMoreWithKey(notes []string) bool {
	return slices.ContainsFunc(notes, func(note string) bool { return strings.HasPrefix(note, MoreWithKey) })
}
