package cli

// Users copy the suggested commands into a shell, and those commands contain untrusted names and keys. We therefore
// quote every word, and add "--" where rheo would mistake a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- '-x' reminder

import (
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
)

// formatCommand returns a rheo command line for the current store. words consists of the subcommand, its arguments and
// then its flags. Pass user-supplied words through [quoteWord].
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

// quoteWord quotes a word for the shell. It also quotes any word that starts with "-", so that formatCommand can tell
// it from a flag.
func quoteWord(word string) string {
	quoted := wording.ShellWord(word)
	if strings.HasPrefix(quoted, "-") {
		return "'" + quoted + "'"
	}
	return quoted
}
