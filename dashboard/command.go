package dashboard

// Pages offer commands that people copy into a shell, and these have names and keys that strangers have chosen. So a shell must pass each
// word on unchanged, and rheo must not take a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- -x reminder

import (
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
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
		quoted[i] = wording.ShellWord(word)
	}
	return strings.Join(quoted, " ")
}
