package cli

// We suggest commands that people copy into a shell, and these have names and keys that strangers have chosen. So a shell must pass each
// word on unchanged, and rheo must not take a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- '-x' reminder

import (
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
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

// quoteWord returns the word as a shell needs it. It also quotes a plain word that begins with "-", so that
// formatCommand can tell it from a flag.
func quoteWord(word string) string {
	quoted := wording.ShellWord(word)
	if strings.HasPrefix(quoted, "-") {
		return "'" + quoted + "'"
	}
	return quoted
}
