package wording

import (
	"strconv"
	"strings"
)

// Key returns a key for display. It quotes a key that would otherwise look like a different one, such as "ann " with
// its trailing space.
func Key(key string) string {
	isPlain := key == strings.Join(strings.Fields(JoinLines(key)), " ") && !strings.HasPrefix(key, `"`)
	if isPlain {
		return key
	}
	return strconv.Quote(key)
}

// QuoteKey quotes a key for use in a sentence. It shortens a long key in the middle, so that both ends stay visible.
func QuoteKey(key string) string {
	const head, tail = 45, 15
	runes := []rune(key)
	if len(runes) > head+tail {
		key = string(runes[:head]) + "…" + string(runes[len(runes)-tail:])
	}
	return strconv.Quote(key)
}
