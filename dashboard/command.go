package dashboard

// Users copy the suggested commands into a shell, and those commands contain untrusted names and keys. We therefore
// quote every word, and add "--" where rheo would mistake a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- -x reminder

import (
	"slices"
	"strings"
	"time"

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

// actionCommand returns the rheo command that is equivalent to an action. It lists the events' IDs or, if there are
// many, the flags that select them. It returns "" if no short command selects exactly these events.
func (v *view) actionCommand(name string, s selection, chosen []failure) string {
	const (
		few  = 3
		most = 2 * lettersOnPage
	)
	var words []string
	flags, hasFlags := s.flags()
	switch {
	case name == retryNow:
	case len(chosen) > few && hasFlags && !v.searchesShownPayload(&s.Search):
		words = flags
	case len(chosen) > most, len(chosen) == 0, slices.ContainsFunc(chosen, func(f failure) bool { return !f.isRead() }):
		return ""
	default:
		for i := range chosen {
			words = append(words, "--id", chosen[i].ID)
		}
	}
	if name == giveUpInFlight {
		return v.Command(giveUp, []string{s.Stream, s.Group}, append(words, "--in-flight")...)
	}
	return v.Command(name, []string{s.Stream, s.Group}, words...)
}

// flags returns the equivalent command-line flags. ok is false if flags can't express the selection.
func (s selection) flags() (flags []string, ok bool) {
	if s.Search.FailedSince != "" && !s.Until.IsZero() { // leave out later failures, as the button does
		s.Search.FailedBefore = s.Until.Add(time.Microsecond).UTC().Format(time.RFC3339Nano)
	}
	flags = s.Search.flags()
	if s.HasReason {
		flags = append(flags, "--reason", s.Reason)
	}
	return flags, len(s.Events) == 0 && !s.isEmpty() && (!s.HasReason || s.Reason != "" && s.Search.Error == "")
}
