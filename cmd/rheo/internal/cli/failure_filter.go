package cli

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

// This file has the flags that dead letters and pending events have in common. --reason is for people who type a few
// words of an error. The other two are for commands that must select exactly what a list has shown, given that
// "connection refused" is also a part of "tax service: connection refused".

type failureFilter struct {
	reason, exactReason string
	sequences           []sequenceRange
}

func (f *failureFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.reason, "reason", "", "events whose reason contains this `TEXT`; … stands for anything")
	cmd.Flags().StringVar(&f.exactReason, "exact-reason", "", "events whose whole reason is this `TEXT`; … stands for a word with a digit, or for text in quotes")
	addSequences(cmd, &f.sequences)
}

func (f *failureFilter) isEmpty() bool {
	return f.reason == "" && f.exactReason == "" && len(f.sequences) == 0
}

// selects reports whether an event with this error matches. Users copy reasons from our output, which shows an empty one
// as "-".
func (f *failureFilter) selects(e *rheo.Event, reason string) bool {
	hasEvent := func(r sequenceRange) bool {
		return r.partition == e.Partition && r.first <= e.Sequence && e.Sequence <= r.last
	}
	if len(f.sequences) > 0 && !slices.ContainsFunc(f.sequences, hasEvent) {
		return false
	}
	reason = cmp.Or(reason, "-")
	if f.exactReason != "" {
		if _, ok := reasons.Match(reason, f.exactReason); !ok {
			return false
		}
	}
	return reasons.Contains(reason, f.reason)
}

// formatFlags returns the selection as quoted words for a suggested command.
func (f *failureFilter) formatFlags() (words []string) {
	if f.reason != "" {
		words = append(words, "--reason", quoteWord(f.reason))
	}
	if f.exactReason != "" {
		words = append(words, "--exact-reason", quoteWord(f.exactReason))
	}
	for _, r := range f.sequences {
		words = append(words, "--sequence", fmt.Sprintf("%d:%d-%d", r.partition, r.first, r.last))
	}
	return words
}

// pendingSelection has the flags with which pending, retry-now and give-up select events.
type pendingSelection struct {
	ids, keys, types []string
	failure          failureFilter
}

func (f *pendingSelection) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.ids, "id", nil, "the event with this `ID`; you can repeat it")
	cmd.Flags().StringArrayVar(&f.keys, "key", nil, "the events with this `KEY`; you can repeat it")
	cmd.Flags().StringArrayVar(&f.types, "type", nil, "the events of this `TYPE`; you can repeat it")
	f.failure.addFlags(cmd)
}

func (f *pendingSelection) isEmpty() bool { return len(f.keys) == 0 && f.hasOnlyKeys() }

func (f *pendingSelection) isByPosition() bool { return len(f.failure.sequences) > 0 }

func (f *pendingSelection) hasOnlyKeys() bool {
	return len(f.ids)+len(f.types) == 0 && f.failure.isEmpty()
}

func (f *pendingSelection) selectsEvent(e *rheo.PendingEvent) bool {
	allows := func(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
	return allows(f.ids, e.ID) && allows(f.keys, e.Key) && allows(f.types, e.Type) && f.failure.selects(&e.Event, e.LastError)
}
