// Package excerpt shortens the input that an error repeats. Without it, a payload that is passed as the name of a stream would put a
// megabyte into the log, in each error:
//
//	fmt.Errorf("stream %q: %w", excerpt.Of(name), err)
package excerpt

import (
	"strings"

	"github.com/rheo-go/rheo/store"
)

// shownBytes is enough to recognize a text.
const shownBytes = 60

// Of returns the beginning of a long text, followed by "…". It returns a text that is short enough for a name as it is.
func Of(text string) string {
	if len(text) <= store.MaxNameBytes {
		return text
	}
	return strings.ToValidUTF8(text[:shownBytes], "") + "…"
}
