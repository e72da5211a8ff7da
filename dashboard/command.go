package dashboard

// Pages offer commands that people copy into a shell, and these have names and keys that strangers have chosen. So a shell must pass each
// word on unchanged, and rheo must not take a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- -x reminder
//
// The command line has the same rules in its own module.

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Command returns the command that does the same in a shell. Name is a text such as "group pause".
func (v *view) Command(name string, arguments []string, flags ...string) string {
	words := slices.Concat(arguments, flags)
	if slices.ContainsFunc(arguments, func(argument string) bool { return strings.HasPrefix(argument, "-") }) {
		words = slices.Concat(flags, []string{"--"}, arguments)
	}
	return strings.TrimSpace(v.options.Command + " " + name + " " + formatCommand(words...))
}

// formatCommand returns the words as a shell needs them.
func formatCommand(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = quoteWord(word)
	}
	return strings.Join(quoted, " ")
}

var (
	plainWord = regexp.MustCompile(`^[\w@+:,./-][\w@%+=:,./-]*$`)
	// A backslash stands outside the quotes, too, because fish takes it for an escape inside them.
	quoteEscapes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`)
)

// quoteWord returns the word as a shell needs it, in one line of printable characters.
func quoteWord(word string) string {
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
