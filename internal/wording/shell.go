package wording

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// People paste our suggested commands into a shell, and those commands contain names and keys from untrusted sources,
// so the quoting has to be safe.

var (
	plainWord = regexp.MustCompile(`^[\w@+:,./-][\w@%+=:,./-]*$`)
	// Backslashes are moved outside the quotes too, because fish treats a backslash inside single quotes as an escape.
	quoteEscapes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)
)

// ShellWord quotes a word for a shell, if necessary. The result is a single line of printable characters.
func ShellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if utf8.ValidString(word) && !strings.ContainsFunc(word, func(c rune) bool { return !strconv.IsPrint(c) }) {
		return "'" + quoteEscapes.Replace(word) + "'"
	}
	// Quotes inside $'...' are escaped in octal, so the result is harmless even in a shell that does not support this
	// syntax.
	var escaped strings.Builder
	for _, c := range []byte(word) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&escaped, `\%03o`, c)
		} else {
			escaped.WriteByte(c)
		}
	}
	return "$'" + escaped.String() + "'"
}
