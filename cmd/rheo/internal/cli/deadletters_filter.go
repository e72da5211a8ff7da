package cli

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

// This file has the flags with which dead-letters, redrive and discard select dead letters.
//
// A dead letter has two times, which are easy to mix up. Under the default retry policy, its event is about half a day
// old when the group gives up, so --since 1h finds none of the last hour's failures. We therefore compare the times
// here instead of in the library, and count in the same pass what --failed-since or --failed-before would have changed.

const deadLetterFilterHelp = `--failed-since and --failed-before compare the time at which the group gave up.
--since and --before compare the event's own time, which can be much earlier.

` + queueHelp + "\n\n" + filterHelp

type deadLetterFilter struct {
	event      rheo.Filter
	failure    failureFilter
	conditions []string       // the values of --where, as the user typed them
	difference timeDifference // among the dead letters that selectFrom has read
}

// timeDifference counts the dead letters that only the time of failure would have selected (missed), and those that it
// would have left out (extra).
type timeDifference struct{ missed, extra int }

func (f *deadLetterFilter) addFlags(cmd *cobra.Command) {
	f.failure.addFlags(cmd)
	addFilter(cmd, &f.event)
	failed := &period{since: &f.event.FailedSince, before: &f.event.FailedBefore, refusesZero: true}
	cmd.Flags().Var(failed.sinceFlag(), "failed-since", "dead letters that failed since this time, such as 1h")
	cmd.Flags().Var(failed.beforeFlag(), "failed-before", "dead letters that failed before this time")
	keepConditions(cmd, &f.conditions)
}

func (f *deadLetterFilter) isByPosition() bool {
	return len(f.failure.sequences) > 0 || hasPosition(&f.event)
}

func (f *deadLetterFilter) selectFrom(ctx context.Context, group *rheo.Group) iter.Seq2[rheo.DeadLetter, error] {
	return func(yield func(rheo.DeadLetter, error) bool) {
		for letter, err := range group.DeadLetters(ctx, f.withoutTimes()) {
			if err == nil && !f.selectLetter(&letter) {
				continue
			}
			if !yield(letter, err) {
				return
			}
		}
	}
}

// withoutTimes returns the part of the selection that selectLetter leaves to its caller.
func (f *deadLetterFilter) withoutTimes() rheo.Filter {
	return rheo.Filter{IDs: f.event.IDs, Keys: f.event.Keys, Types: f.event.Types, Where: f.event.Where}
}

// selectLetter reports whether f.failure and the times match, and updates f.difference.
func (f *deadLetterFilter) selectLetter(letter *rheo.DeadLetter) bool {
	if !f.failure.selects(&letter.Event, letter.Reason) {
		return false
	}
	isSelected := f.matchesTimes(letter)
	isSelectedByFailure := f.byFailureTime().matchesTimes(letter)
	switch {
	case isSelectedByFailure && !isSelected:
		f.difference.missed++
	case isSelected && !isSelectedByFailure:
		f.difference.extra++
	}
	return isSelected
}

func (f *deadLetterFilter) matchesTimes(letter *rheo.DeadLetter) bool {
	return isInPeriod(letter.Timestamp, f.event.Since, f.event.Before) && isInPeriod(letter.FailedAt, f.event.FailedSince, f.event.FailedBefore)
}

func isInPeriod(t, since, before time.Time) bool {
	return (since.IsZero() || !t.Before(since)) && (before.IsZero() || t.Before(before))
}

// byFailureTime returns a copy in which --since has become --failed-since, and --before has become --failed-before. A
// flag stays if its counterpart is set too, because then the user knows the difference.
func (f *deadLetterFilter) byFailureTime() *deadLetterFilter {
	other := *f
	if f.event.FailedSince.IsZero() {
		other.event.FailedSince = f.event.Since
		other.event.Since = time.Time{}
	}
	if f.event.FailedBefore.IsZero() {
		other.event.FailedBefore = f.event.Before
		other.event.Before = time.Time{}
	}
	return &other
}

// formatFlags returns the selection as quoted words for a suggested command.
func (f *deadLetterFilter) formatFlags() []string {
	words := append(formatSelection(&f.event, f.conditions), f.failure.formatFlags()...)
	words = appendTimeFlag(words, "--failed-since", f.event.FailedSince)
	return appendTimeFlag(words, "--failed-before", f.event.FailedBefore)
}

// noteFailureTimes tells the user if the time of failure would have selected other dead letters than --since and
// --before did, and suggests the command that selects by it.
func (a *app) noteFailureTimes(f *deadLetterFilter, command string, flags ...string) {
	var effects []string
	if n := f.difference.missed; n > 0 {
		effects = append(effects, "leaves out "+countOf(n, "dead letter")+" that failed in this period")
	}
	if n := f.difference.extra; n > 0 {
		effects = append(effects, "includes "+countOf(n, "dead letter")+" that did not fail in this period")
	}
	if len(effects) == 0 {
		return
	}
	a.printNote("--since and --before compare the event's own time, so the selection %s.", strings.Join(effects, ", and "))
	a.suggest("To select by the time of failure", command, a.args, append(f.byFailureTime().formatFlags(), flags...)...)
}
