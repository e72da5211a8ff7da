// Package redriveplan builds the warning that the command line and the dashboard show before a redrive.
//
// In an ordered group, later events continue past a dead letter, so a redrive applies an old event on top of newer
// ones. The warning says so, and offers a command that redelivers the later events too. It is unconditional, because
// retention and running consumers make any count of overtaken events unreliable.
package redriveplan

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
)

// fewKeys is the most keys that a suggested replay lists. For more, the warning suggests a seek.
const fewKeys = 3

// Warning is a text, and the unquoted words of the command that it introduces.
type Warning struct {
	Text      string
	Command   string // such as "group seek"
	Arguments []string
	Flags     []string // pairs of a flag and its value
}

// Plan works out how to redeliver a group's dead letters in order.
type Plan struct {
	group *rheo.GroupInfo
	after []int64  // for each partition, the sequence number to seek to
	first int64    // the lowest sequence number of any dead letter
	keys  []string // up to fewKeys+1 different keys
}

// New returns nil for an unordered group. Read group before you read its dead letters, so that a seek to its
// frontiers also covers the events that become dead letters in between.
func New(group *rheo.GroupInfo) *Plan {
	if group.Config.Ordering != rheo.OrderingKey && group.Config.Ordering != rheo.OrderingPartition {
		return nil
	}
	p := &Plan{group: group, first: math.MaxInt64}
	for i := range group.Partitions {
		p.after = append(p.after, group.Partitions[i].Frontier)
	}
	return p
}

// Add records a dead letter.
func (p *Plan) Add(partition int, sequence int64, key string) {
	p.after[partition] = min(p.after[partition], sequence-1)
	p.first = min(p.first, sequence)
	if len(p.keys) <= fewKeys && !slices.Contains(p.keys, key) {
		p.keys = append(p.keys, key)
	}
}

// Warning returns the warning with the command that redelivers the dead letters and the events after them, or nil if
// no dead letter has an order to keep.
//
// Add all of the group's dead letters first. If there were several commands for parts of the letters, running one seek
// could skip the events that another was about to redeliver.
func (p *Plan) Warning() *Warning {
	isByKey := p.group.Config.Ordering == rheo.OrderingKey
	if len(p.keys) == 0 || isByKey && slices.Equal(p.keys, []string{""}) {
		return nil
	}
	if isByKey && len(p.keys) <= fewKeys && !slices.Contains(p.keys, "") {
		w := p.newWarning("replay", ":")
		for _, key := range p.keys {
			w.Flags = append(w.Flags, "--key", key)
		}
		w.Flags = append(w.Flags, "--where", "sequence >= "+strconv.FormatInt(p.first, 10))
		return w
	}
	// A seek is atomic. During a large replay, consumers could handle a new event before the old ones are reopened.
	sequences := make([]string, len(p.after))
	for partition, sequence := range p.after {
		sequences[partition] = strconv.FormatInt(sequence, 10)
	}
	w := p.newWarning("group seek", ":")
	w.Arguments = append(w.Arguments, strings.Join(sequences, "."))
	return w
}

// Fallback returns the warning for a caller that has not read all the dead letters. It refers to the command that does.
func (p *Plan) Fallback() *Warning {
	return p.newWarning("dead-letters", ". This command reads all the dead letters, and tells you how:")
}

func (p *Plan) newWarning(command, ending string) *Warning {
	text := "A redrive breaks the order of group " + p.group.Name + ": later events have not waited for its dead letters, " +
		"so an old event can overwrite newer data. "
	if !p.group.Config.StrictOrder {
		text += "StrictOrder would make them wait. "
	}
	text += "To repair a read model, fix the cause and then redeliver the later events too, which repeats their effects"
	return &Warning{Text: text + ending, Command: command, Arguments: []string{p.group.Stream, p.group.Name}}
}
