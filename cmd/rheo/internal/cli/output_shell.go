package cli

// We suggest commands that people copy into a shell, and these have names and keys that strangers have chosen. So a shell must pass each
// word on unchanged, and rheo must not take a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- '-x' reminder
//
// The dashboard has the same rules in its own module.

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// formatCommand returns a command that works on the same store. The first word names it. Its arguments follow, and then its flags. Pass
// each text of users through [quoteWord].
func (a *app) formatCommand(words ...string) string {
	firstFlag := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "-") })
	if firstFlag < 0 {
		firstFlag = len(words)
	}
	looksLikeFlag := func(word string) bool { return strings.HasPrefix(word, "'-") || strings.HasPrefix(word, "$'-") }
	if slices.ContainsFunc(words[:firstFlag], looksLikeFlag) {
		words = slices.Concat(words[:1], words[firstFlag:], []string{"--"}, words[1:firstFlag])
	}
	command := "rheo "
	if a.storeFlag != "" {
		command += "--store " + quoteWord(a.hidePasswords(a.storeFlag)) + " "
	}
	return command + strings.Join(words, " ")
}

var (
	plainWord = regexp.MustCompile(`^[\w@+:,./][\w@%+=:,./-]*$`)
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
