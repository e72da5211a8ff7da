// Package excerpt truncates input that is quoted in an error. Otherwise, a payload passed by mistake as a stream name
// could add a megabyte to the log with every error:
//
//	fmt.Errorf("stream %q: %w", excerpt.Of(name), err)
package excerpt

import (
	"strings"

	"github.com/rheo-go/rheo/store"
)

const shownBytes = 60

// Of returns text unchanged if it is short enough to be a name, and otherwise its beginning followed by "…".
func Of(text string) string {
	if len(text) <= store.MaxNameBytes {
		return text
	}
	return strings.ToValidUTF8(text[:shownBytes], "") + "…"
}
