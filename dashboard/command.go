package dashboard

// Users copy the suggested commands into a shell, and those commands contain untrusted names and keys. We therefore
// quote every word, and add "--" where rheo would mistake a name for a flag. For the stream "-x" and the key "it's":
//
//	rheo cancel --key 'it'\''s' -- -x reminder

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// Command returns a quoted command line for the named subcommand, such as "group pause".
func (v *view) Command(name string, arguments []string, flags ...string) string {
	if len(arguments) > 1 { // a page's command for a group must not reach the queue's other priorities
		stream := reasons.JobTables(v.Progress.findJobTables).NameAlone(arguments[0], arguments[1])
		arguments = slices.Concat([]string{stream}, arguments[1:])
	}
	flags = attachValues(flags)
	words := slices.Concat(arguments, flags)
	if slices.ContainsFunc(arguments, func(argument string) bool { return strings.HasPrefix(argument, "-") }) {
		words = slices.Concat(flags, []string{"--"}, arguments)
	}
	return strings.TrimSpace(v.options.Command + " " + name + " " + formatCommand(words...))
}

func (p *progress) findJobTables(stream string) (tables []rheo.JobTable, exists bool) {
	s := p.findStream(stream)
	if s == nil {
		return nil, false
	}
	return s.JobTables, true
}

// attachValues writes --key=--json for a value that rheo would otherwise refuse, because it looks as if an unset shell
// variable had made --key swallow the next flag.
func attachValues(flags []string) (attached []string) {
	takeText := []string{"--id", "--key", "--type", "--group", "--reason", "--exact-reason", "--run"}
	for i := 0; i < len(flags); i++ {
		word := flags[i]
		if slices.Contains(takeText, word) && i+1 < len(flags) && strings.HasPrefix(flags[i+1], "--") {
			i++
			word += "=" + flags[i]
		}
		attached = append(attached, word)
	}
	return attached
}

func formatCommand(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = wording.ShellWord(word)
	}
	return strings.Join(quoted, " ")
}

// actionCommand returns the rheo command that applies an action to the chosen failures, and to no others, or "" if there
// is no short one.
func (v *view) actionCommand(name string, s selection, chosen []failure, moreFlags ...string) string {
	if len(chosen) == 0 {
		return ""
	}
	// A pending event has no time of failure, so only a list can leave out those that fail later.
	flags, ok := listEvents(s, chosen)
	switch name {
	case redrive, discard:
		flags, ok = v.selectLetters(s, chosen)
	case giveUpInFlight:
		name = giveUp
		flags = append(flags, "--in-flight")
	case retryKey, giveUpKey:
		name = keyActions[name].command
		flags = append([]string{"--key", s.Search.Key}, flags...)
	}
	if !ok {
		return ""
	}
	return v.Command(name, []string{s.Stream, s.Group}, append(flags, moreFlags...)...)
}

// selectLetters returns the flags of the search and the reason if those select the same dead letters, or else a list.
func (v *view) selectLetters(s selection, chosen []failure) (flags []string, ok bool) {
	last := slices.MaxFunc(chosen, func(a, b failure) int { return a.At.Compare(b.At) })
	fixed := s.Search.withFixedTimes()
	fixed.FailedBefore = last.At.Add(time.Microsecond).UTC().Format(time.RFC3339Nano)
	needsList := len(s.Events) > 0 || v.searchesShownPayload(&s.Search) || s.HasReason && !reasons.IsWritable(s.Reason)
	if s.Search.Error != "" { // unlike the page, --reason heeds letter case
		isMissed := func(f failure) bool { return !reasons.Contains(f.Error, s.Search.Error) }
		needsList = needsList || !reasons.IsWritable(s.Search.Error) || slices.ContainsFunc(chosen, isMissed)
	}
	if needsList {
		flags, ok = listEvents(s, chosen)
		return append(flags, "--failed-before", fixed.FailedBefore), ok
	}
	if s.HasReason {
		flags = []string{"--exact-reason", s.Reason}
	}
	return append(flags, fixed.flags()...), true
}

// listEvents returns flags that name each event by its position, because an ID can occur more than once. A few IDs or the
// reason are added for the reader, and so that the command fails to match in another store.
func listEvents(s selection, chosen []failure) (flags []string, ok bool) {
	const (
		fewIDs     = 3
		mostRanges = 2 * lettersOnPage
	)
	positions := slices.Clone(s.Events)
	hasIDs := len(chosen) <= fewIDs
	for i := range chosen {
		hasIDs = hasIDs && chosen[i].isRead()
		if len(s.Events) == 0 {
			positions = append(positions, chosen[i].position)
		}
	}
	if hasIDs {
		for i := range chosen {
			flags = append(flags, "--id", chosen[i].ID)
		}
	} else if len(s.Events) == 0 && reasons.IsWritable(s.Reason) {
		flags = []string{"--exact-reason", s.Reason}
	}
	ranges := formatRanges(positions)
	return append(flags, "--sequence", strings.Join(ranges, ",")), len(ranges) <= mostRanges
}

// formatRanges sorts the positions, and returns texts such as "0:17" and "2:5-9".
func formatRanges(positions []position) (ranges []string) {
	slices.SortFunc(positions, comparePositions)
	var first position
	for i, at := range positions {
		if i == 0 || positions[i-1] != (position{at.Partition, at.Sequence - 1}) {
			first = at
			ranges = append(ranges, fmt.Sprintf("%d:%d", at.Partition, at.Sequence))
			continue
		}
		ranges[len(ranges)-1] = fmt.Sprintf("%d:%d-%d", at.Partition, first.Sequence, at.Sequence)
	}
	return ranges
}
