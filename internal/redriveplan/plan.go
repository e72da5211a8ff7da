// Package redriveplan builds what the command line and the dashboard say about a redrive: their warnings beforehand, and
// their advice when it has left dead letters that later events have overtaken.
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
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// fewKeys is the most keys that a suggested replay lists. For more, the advice is a seek.
const fewKeys = 3

// Plan describes the dead letters that a redrive has left, and the steps that redeliver them in order.
type Plan struct {
	Left []errkind.LeftLetter
	// Problem is a clause that starts with the number of dead letters.
	Problem string
	Steps   []Step
}

// Step is a rheo command, a statement for the user's own database, or only a sentence.
type Step struct {
	// Purpose is a sentence that introduces the step, without its colon or period.
	Purpose string
	// Command, such as "group seek", is followed by Arguments and by Flags, which has pairs of a flag and its value.
	// None of them is quoted.
	Command   string
	Arguments []string
	Flags     []string
	SQL       string
	// RepeatsRedrive is true if the step is another redrive of the dead letters that were left. It has no Command, because
	// only the caller knows how they were selected.
	RepeatsRedrive bool
}

// New returns nil unless err is the error of a redrive that has left overtaken dead letters.
func New(ctx context.Context, group *rheo.Group, err error) *Plan {
	var overtaken *errkind.OvertakenError
	if !errors.As(err, &overtaken) {
		return nil
	}
	p := &Plan{Left: overtaken.Letters, Problem: overtaken.Explain()}
	// The replay is correct without these reads, so their errors only make the advice less exact.
	stream, _ := group.Stream().Info(ctx)
	info, _ := group.Info(ctx)
	switch {
	case !overtaken.UsesInbox:
		replay, _ := p.planReplay(ctx, group, overtaken, &stream, &info)
		p.Steps = []Step{replay, {Purpose: unknownInbox}}
	case info.Paused == "":
		p.Steps = planInboxPause(group)
	default:
		replay, replayed := p.planReplay(ctx, group, overtaken, &stream, &info)
		p.Steps = planInboxReplay(ctx, group, &info, replay, replayed)
	}
	return p
}

// planReplay returns a replay together with its filter, or a seek and nil.
func (p *Plan) planReplay(ctx context.Context, group *rheo.Group, overtaken *errkind.OvertakenError, stream *rheo.StreamInfo, info *rheo.GroupInfo) (Step, *rheo.Filter) {
	step := Step{
		Purpose: "To replay in order, which repeats the later events",
		Command: "replay", Arguments: []string{group.Stream().Name(), group.Name()},
	}
	lacksLaterEvents := p.countTrimmed(stream) > 1
	switch {
	case overtaken.BeforeErased > 0, lacksLaterEvents && overtaken.BeforeTrimmed > 0:
		step.Purpose = "Even a replay can therefore overwrite newer data. To replay the events that remain"
	case lacksLaterEvents: // the newest event of each key remains, because retention removes the oldest first
		step.Purpose += " except those that retention has removed"
	}
	first := slices.MinFunc(p.Left, func(a, b errkind.LeftLetter) int { return cmp.Compare(a.Sequence, b.Sequence) }).Sequence
	fromFirst := []string{"--where", "sequence >= " + strconv.FormatInt(first, 10)}
	filter := &rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">=", Value: first}}}
	keys := p.listKeys()
	if overtaken.Unit == string(rheo.OrderingKey) && len(keys) <= fewKeys {
		for _, key := range keys {
			step.Flags = append(step.Flags, "--key", key)
		}
		step.Flags = append(step.Flags, fromFirst...)
		filter.Keys = keys
		return step, filter
	}
	// A seek is atomic. During a large replay, consumers could handle a new event before the old ones are reopened.
	// However, only a replay reaches the dead letters that have been trimmed from the log.
	after, err := findSeekPosition(ctx, group, info)
	if err != nil || len(after) == 0 || p.countTrimmed(stream) > 0 {
		step.Flags = fromFirst
		after = slices.Repeat([]int64{first - 1}, len(info.Partitions))
	} else {
		step.Command = "group seek"
		step.Arguments = append(step.Arguments, formatPosition(after))
		filter = nil
	}
	step.Purpose += ", whatever their key"
	if len(after) > 0 {
		step.Purpose += " (up to " + wording.Count(countRedelivered(info, after), "event") + " in all)"
	}
	return step, filter
}

// DropLeft removes the dead letters that the redrive has left from letters. The plan may be nil.
func (p *Plan) DropLeft(letters []rheo.DeadLetter) []rheo.DeadLetter {
	if p == nil {
		return letters
	}
	isLeft := make(map[store.Place]bool)
	for _, letter := range p.Left {
		isLeft[store.Place{Partition: letter.Partition, Sequence: letter.Sequence}] = true
	}
	return slices.DeleteFunc(letters, func(l rheo.DeadLetter) bool { return isLeft[store.Place{Partition: l.Partition, Sequence: l.Sequence}] })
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

// countRedelivered returns how many of the events that the group has reached follow the position.
func countRedelivered(info *rheo.GroupInfo, after []int64) (count int64) {
	for partition := range info.Partitions {
		count += max(info.Partitions[partition].Cursor()-after[partition], 0)
	}
	return count
}

func formatPosition(after []int64) string {
	sequences := make([]string, len(after))
	for partition, sequence := range after {
		sequences[partition] = strconv.FormatInt(sequence, 10)
	}
	return strings.Join(sequences, ".")
}

// findSeekPosition returns the position before each partition's first dead letter or unfinished event. It considers all
// of the group's dead letters, because if different selections led to different positions, one seek could skip the
// events that another was about to redeliver.
//
// The frontiers in info are older than the dead letters that it reads, so they cover the events that fail in between.
func findSeekPosition(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo) ([]int64, error) {
	after := make([]int64, len(info.Partitions))
	for partition := range info.Partitions {
		after[partition] = info.Partitions[partition].Frontier
		inPartition := rheo.Filter{Where: []rheo.Condition{{Field: "partition", Op: "=", Value: partition}}}
		for letter, err := range group.DeadLetters(ctx, inPartition) {
			if err != nil {
				return nil, err
			}
			after[partition] = min(after[partition], letter.Sequence-1)
			break
		}
	}
	return after, nil
}
