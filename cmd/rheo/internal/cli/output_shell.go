package cli

// Users copy the suggested commands into a shell, and those commands contain untrusted names and keys. We therefore
// quote every word, and add "--" where rheo would mistake a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- '-x' reminder

import (
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// formatCommand returns a rheo command line for the current store. words consists of the subcommand, its arguments and
// then its flags. Pass user-supplied words through [quoteWord].
func (a *app) formatCommand(words ...string) string {
	words = attachValues(words)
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

// attachValues writes --key='--json' for a value that refuseEmptyFlags would take for the next flag.
func attachValues(words []string) (attached []string) {
	for i, word := range words {
		if i > 0 && strings.HasPrefix(word, "'--") && strings.HasPrefix(words[i-1], "--") && words[i-1] != "--" {
			attached[len(attached)-1] += "=" + word
			continue
		}
		attached = append(attached, word)
	}
	return attached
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

// formatSelection returns the flags of addFilter as quoted words. conditions are the values of --where, as the user typed
// them.
func formatSelection(f *rheo.Filter, conditions []string) (words []string) {
	add := func(flag string, values []string) {
		for _, value := range values {
			words = append(words, flag, quoteWord(value))
		}
	}
	add("--id", f.IDs)
	add("--key", f.Keys)
	add("--type", f.Types)
	add("--where", conditions)
	words = appendTimeFlag(words, "--since", f.Since)
	return appendTimeFlag(words, "--before", f.Before)
}

// appendTimeFlag writes an absolute time, so that the command still covers the same period when the user runs it after
// deploying a fix.
func appendTimeFlag(words []string, flag string, t time.Time) []string {
	if t.IsZero() {
		return words
	}
	return append(words, flag, quoteWord(t.UTC().Format(time.RFC3339Nano)))
}
