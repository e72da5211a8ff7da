package wording

import (
	"slices"
	"strconv"
	"strings"
)

// In an ordered group, later events continue past a dead letter, so a redrive applies an old event on top of newer
// ones. The command line and the dashboard both warn of that, and offer a command that redelivers the later events too.
// The warning is unconditional, because retention and running consumers make any count of overtaken events unreliable.

// DeadLetter says where a dead letter is in the log.
type DeadLetter struct {
	Partition int
	Sequence  int64
	Key       string
}

// RedriveWarning returns the text that introduces the command from [RedeliverInOrder].
func RedriveWarning(group string, hasStrictOrder bool) string {
	text := "A redrive breaks the order of group " + group + ": later events have not waited for its dead letters, " +
		"so an old event can overwrite newer data. "
	if !hasStrictOrder {
		text += "StrictOrder would make them wait. "
	}
	return text + "To repair a read model, fix the cause and then redeliver the later events too, which repeats their effects:"
}

// RedeliverInOrder returns the command that redelivers a group's dead letters and the events after them: its name, the
// arguments that follow the stream and the group, and its flags. The name is empty if no letter has an order to keep.
//
// Pass all of the group's dead letters, and the frontiers from before you read them. If there were several commands for
// parts of the letters, running one seek could skip the events that another was about to redeliver.
func RedeliverInOrder(ordering string, frontiers []int64, letters []DeadLetter) (name string, arguments, flags []string) {
	const fewKeys = 3
	isByKey := ordering == "key"
	hasKeys := slices.ContainsFunc(letters, func(l DeadLetter) bool { return l.Key != "" })
	isOrdered := isByKey && hasKeys || ordering == "partition" && len(letters) > 0
	if !isOrdered {
		return "", nil, nil
	}
	after := slices.Clone(frontiers)
	first := letters[0].Sequence
	keys := make(map[string]bool)
	for _, l := range letters {
		after[l.Partition] = min(after[l.Partition], l.Sequence-1)
		first = min(first, l.Sequence)
		if !keys[l.Key] && len(keys) <= fewKeys {
			keys[l.Key] = true
			flags = append(flags, "--key", l.Key)
		}
	}
	if isByKey && len(keys) <= fewKeys && !keys[""] {
		return "replay", nil, append(flags, "--where", "sequence >= "+strconv.FormatInt(first, 10))
	}
	// A seek is atomic. During a large replay, consumers could handle a new event before the old ones are reopened.
	sequences := make([]string, len(after))
	for partition, sequence := range after {
		sequences[partition] = strconv.FormatInt(sequence, 10)
	}
	return "group seek", []string{strings.Join(sequences, ".")}, nil
}
