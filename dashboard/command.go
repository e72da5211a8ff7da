package dashboard

// Users copy the suggested commands into a shell, and those commands contain untrusted names and keys. We therefore
// quote every word, and add "--" where rheo would mistake a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- -x reminder

import (
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/wording"
)

// Command returns a quoted command line for the named subcommand, such as "group pause".
func (v *view) Command(name string, arguments []string, flags ...string) string {
	words := slices.Concat(arguments, flags)
	if slices.ContainsFunc(arguments, func(argument string) bool { return strings.HasPrefix(argument, "-") }) {
		words = slices.Concat(flags, []string{"--"}, arguments)
	}
	return strings.TrimSpace(v.options.Command + " " + name + " " + formatCommand(words...))
}

func formatCommand(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = wording.ShellWord(word)
	}
	return strings.Join(quoted, " ")
}
