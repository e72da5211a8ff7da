package storetest

import "strings"

// difficultTexts are valid strings that have a special meaning in some database, shell or format.
var difficultTexts = []string{
	"'; DROP TABLE events; --", `"`, `\`, `\'`, "%", "_", "a%b_c", "$1", "$where", "{}", "[]", "null", "{{x}}", "a\nb", "\t", " ", "  x  ",
	"🚀", "ключ", "e\u0301", "*", "?", ":name", "@p1", "/*", "--", "`", "\u2028", "a,b", "(a)", "<b>", "&amp;",
}

// difficultNames are valid names that a store could easily mangle or confuse.
var difficultNames = []string{
	"'; DROP TABLE events; --", `"quoted"`, "back`tick", `back\slash`, "%s %d %", "a_b%", "$1", "{tag}", "[x]", "a/b/../c", "..", ".", "a:b:c",
	"a b  c", " lead and trail ", "🚀 emoji 👩", "ключ", "名前", "NULL", "null", "true", "0", "-1", "*", "?", "#", "&amp;<b>", "a|b", "(a)", "~", "public.events",
	strings.Repeat("x", 255), strings.Repeat("x", 254) + "y", strings.Repeat("é", 127), "CON", "a;b,c", "@", "$", "^",
}

// invalidNames is keyed by what is wrong with each name.
var invalidNames = map[string]string{
	"an empty name": "", "a name of 256 bytes": strings.Repeat("x", 256), "256 bytes of multi-byte characters": strings.Repeat("é", 128),
	"a NUL": "a\x00b", "a newline": "a\nb", "a tab": "a\tb", "an escape": "a\x1b[0m", "invalid UTF-8": "a\xffb", "half a character": "é"[:1],
	"a zero-width space": "a\u200bb", "a line separator": "a\u2028b", "a lone surrogate": "\xed\xa0\x80", "a private character": "\ue000",
}

// longText returns n bytes of two-byte characters, so n must be even.
func longText(n int) string { return strings.Repeat("é", n/2) }
