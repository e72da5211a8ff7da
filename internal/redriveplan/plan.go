// Package redriveplan builds the advice that the command line and the dashboard show when a redrive has left dead
// letters that later events have overtaken.
package redriveplan

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
)

// fewKeys is the most keys that a suggested replay lists. For more, the advice is a seek.
const fewKeys = 3

// Plan describes the dead letters that a redrive has left, and the command that redelivers them in order.
type Plan struct {
	Left []errkind.LeftLetter
	// Problem is a clause that starts with the number of dead letters.
	Problem string
	// Purpose is a sentence that introduces the command, without its colon.
	Purpose string
	// Command, such as "group seek", is followed by Arguments and by Flags, which has pairs of a flag and its value.
	// None of them is quoted.
	Command   string
	Arguments []string
	Flags     []string
}

// New returns nil unless err is the error of a redrive that has left overtaken dead letters.
func New(ctx context.Context, group *rheo.Group, err error) *Plan {
	var overtaken *errkind.OvertakenError
	if !errors.As(err, &overtaken) {
		return nil
	}
	p := &Plan{
		Left: overtaken.Letters, Problem: overtaken.Explain(),
		Purpose: "To replay in order, which repeats the later events",
		Command: "replay", Arguments: []string{group.Stream().Name(), group.Name()},
	}
	// The replay is correct without the reads below, so their errors only make the advice less exact.
	stream, _ := group.Stream().Info(ctx)
	lacksLaterEvents := p.countTrimmed(&stream) > 1
	switch {
	case lacksLaterEvents && overtaken.Unsure > 0:
		p.Purpose = "Even a replay can therefore overwrite newer data. To replay the events that remain"
	case lacksLaterEvents: // the newest event of each key remains, because retention removes the oldest first
		p.Purpose += " except those that retention has removed"
	}
	keys := p.listKeys()
	if overtaken.Unit == string(rheo.OrderingKey) && len(keys) <= fewKeys {
		for _, key := range keys {
			p.Flags = append(p.Flags, "--key", key)
		}
		p.Flags = append(p.Flags, p.selectFromFirst()...)
		return p
	}
	// A seek is atomic. During a large replay, consumers could handle a new event before the old ones are reopened.
	// However, only a replay reaches the dead letters that have been trimmed from the log.
	p.Purpose += ", whatever their key"
	position, err := findSeekPosition(ctx, group)
	if err != nil || p.countTrimmed(&stream) > 0 {
		p.Flags = p.selectFromFirst()
		return p
	}
	p.Command = "group seek"
	p.Arguments = append(p.Arguments, position)
	return p
}

// listKeys returns up to fewKeys+1 different keys.
func (p *Plan) listKeys() (keys []string) {
	for _, letter := range p.Left {
		if len(keys) <= fewKeys && !slices.Contains(keys, letter.Key) {
			keys = append(keys, letter.Key)
		}
	}
	return keys
}

// countTrimmed returns the most events that retention has removed from a dead letter onwards, including that letter.
func (p *Plan) countTrimmed(stream *rheo.StreamInfo) (most int64) {
	for _, letter := range p.Left {
		if letter.Partition < len(stream.First) {
			most = max(most, stream.First[letter.Partition]-letter.Sequence)
		}
	}
	return most
}

func (p *Plan) selectFromFirst() []string {
	first := slices.MinFunc(p.Left, func(a, b errkind.LeftLetter) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return []string{"--where", "sequence >= " + strconv.FormatInt(first.Sequence, 10)}
}

// findSeekPosition returns the position before each partition's first dead letter or unfinished event. It considers all
// of the group's dead letters, because if different selections led to different positions, one seek could skip the
// events that another was about to redeliver.
func findSeekPosition(ctx context.Context, group *rheo.Group) (string, error) {
	// Read the frontiers first, so that they cover the events that become dead letters in between.
	info, err := group.Info(ctx)
	if err != nil {
		return "", err
	}
	sequences := make([]string, len(info.Partitions))
	for partition := range info.Partitions {
		after := info.Partitions[partition].Frontier
		inPartition := rheo.Filter{Where: []rheo.Condition{{Field: "partition", Op: "=", Value: partition}}}
		for letter, err := range group.DeadLetters(ctx, inPartition) {
			if err != nil {
				return "", err
			}
			after = min(after, letter.Sequence-1)
			break
		}
		sequences[partition] = strconv.FormatInt(after, 10)
	}
	return strings.Join(sequences, "."), nil
}
