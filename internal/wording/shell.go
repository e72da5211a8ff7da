package wording

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// People copy our commands into a shell, and these have names and keys that strangers have chosen.

var (
	plainWord = regexp.MustCompile(`^[\w@+:,./-][\w@%+=:,./-]*$`)
	// A backslash stands outside the quotes, too, because fish takes it for an escape inside them.
	quoteEscapes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)
)

// ShellWord returns the word as a shell needs it, in one line of printable characters.
func ShellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if utf8.ValidString(word) && !strings.ContainsFunc(word, func(c rune) bool { return !strconv.IsPrint(c) }) {
		return "'" + quoteEscapes.Replace(word) + "'"
	}
	// No quote stands inside $'...', so it is harmless even in a shell that does not know this form.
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
