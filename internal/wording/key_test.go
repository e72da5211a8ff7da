package wording

import (
	"strings"
	"testing"
)

func TestKeysShowTheirSpaces(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"": "", "a b": "a b", "a ": `"a "`, " a": `" a"`, "a\u00a0": `"a\u00a0"`, `"a "`: `"\"a \""`} {
		if got := Key(key); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := QuoteKey(strings.Repeat("a", 200) + " "); len(got) > 70 || !strings.HasSuffix(got, `a "`) {
		t.Errorf("got %s", got)
	}
}
