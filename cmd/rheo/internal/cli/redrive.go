package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

const redriveHelp = `Redelivers dead letters to the group, starting with attempt 1. Without
flags, it selects all of the group's dead letters. To preview the selection,
use the same flags with "rheo dead-letters".

In an ordered group, it leaves a dead letter if a later event of its key, or of
its ordered partition, is finished or in flight, or if it cannot tell. It
redrives the others, shows how to replay the rest in order, and exits with 1.
If an old event cannot overwrite newer data, add --out-of-order.

If the selection would overtake earlier dead letters of the same keys, it warns
you first, and on a terminal it asks before it continues.

` + deadLetterFilterHelp

// redrive is the state of the redrive command.
type redrive struct {
	filter     deadLetterFilter
	outOfOrder bool
	confirmed  bool
	outcomes   []redriveOutcome // one for each group
}

type redriveOutcome struct {
	group    *rheo.Group
	selected []rheo.Event
	pauses   reasons.Pauses    // those that hold back what was redriven
	plan     *redriveplan.Plan // nil unless dead letters were left
}

func (a *app) newRedriveCommand() *cobra.Command {
	var r redrive
	cmd := a.newRepairCommand("redrive", "Redeliver dead letters to the group", r.filter.isByPosition, &repair{
		thing: "dead letter", result: "%s of stream %s will be delivered to group %s again", field: "redriven",
		ids: &r.filter.event.IDs, keys: &r.filter.event.Keys, filter: &r.filter.event, find: r.filter.findEvents,
		noteSelection:  func() { a.noteFailureTimes(&r.filter, "redrive") },
		checkSelection: func(ctx context.Context, parts []repairPart) error { return a.confirmStranding(ctx, &r, parts) },
		change:         r.sendLetters,
		addFields: func(ctx context.Context, groups groupList, result map[string]any) {
			result["left"] = r.countLeft()
			if r.outOfOrder {
				a.noteDisorder(ctx, groups)
			}
		},
		explainRest: func(ctx context.Context, groups groupList) error { return a.explainLeft(ctx, &r, groups) },
	})
	cmd.Long = redriveHelp
	cmd.Example = `  rheo redrive orders billing --reason 'card service'
  rheo redrive orders billing --failed-since 1h`
	r.filter.addFlags(cmd)
	cmd.Flags().BoolVar(&r.outOfOrder, "out-of-order", false, "also redrive dead letters that were overtaken")
	cmd.Flags().BoolVar(&r.confirmed, "confirm", false, "do not ask; this does not imply --out-of-order")
	return cmd
}

// confirmStranding warns if the redrive will overtake dead letters that aren't selected. A script goes on after the warning.
func (a *app) confirmStranding(ctx context.Context, r *redrive, parts []repairPart) error {
	var warnings []string
	for _, part := range parts {
		warning, err := redriveplan.DescribeStranded(ctx, part.group, lettersOf(part.events))
		if err != nil {
			return err
		}
		if warning != "" {
			warnings = append(warnings, labelWithPriority(part.priority, warning))
		}
	}
	if len(warnings) == 0 {
		return nil
	}
	warning := strings.Join(warnings, "\n")
	if r.confirmed || !a.canAsk {
		a.printNote("%s", warning)
		return nil
	}
	return a.confirm(ctx, strings.TrimSuffix(warning, "."))
}

func (r *redrive) sendLetters(ctx context.Context, _ *connection, group *rheo.Group, events []rheo.Event) (int64, error) {
	if r.outOfOrder {
		ctx = rheo.AllowOutOfOrder(ctx)
	}
	n, err := group.Redrive(ctx, lettersOf(events)...)
	o := redriveOutcome{group: group, selected: events, plan: redriveplan.New(ctx, group, err)}
	if n > 0 {
		o.pauses = readPauses(ctx, group).DelayingLetters(o.plan.DropLeft(lettersOf(events)))
	}
	r.outcomes = append(r.outcomes, o)
	if o.plan != nil { // the command first prints its result, and then fails in explainLeft
		return int64(n), nil
	}
	return int64(n), err
}

func (r *redrive) countLeft() (n int) {
	for _, o := range r.outcomes {
		if o.plan != nil {
			n += len(o.plan.Left)
		}
	}
	return n
}

// noteDisorder leaves a trace in a script's output, for somebody who later finds stale data.
func (a *app) noteDisorder(ctx context.Context, groups groupList) {
	for _, group := range groups {
		info, err := group.Info(ctx)
		if err == nil && info.Config.Ordering != rheo.OrderingNone {
			a.printNote("With --out-of-order, a dead letter can arrive after later events of its %s.", info.Config.Ordering)
			return
		}
	}
}

// explainLeft names the pauses that hold back the redriven events. It returns an error with both ways on, or nil if all the
// selected events were redriven.
func (a *app) explainLeft(ctx context.Context, r *redrive, groups groupList) error {
	var problems, advice []string
	for i := range r.outcomes {
		o := &r.outcomes[i]
		a.notePauses(ctx, o.group, o.pauses)
		if o.plan != nil {
			problems = append(problems, labelWithPriority(groups.namePriority(o.group.Stream().Name()), o.plan.Problem))
			advice = append(advice, a.adviseOnLeft(ctx, r.filter, o))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return withAdvice(errors.New(strings.Join(problems, "\n")), "%s", strings.Join(advice, "\n"))
}

func (a *app) adviseOnLeft(ctx context.Context, rest deadLetterFilter, o *redriveOutcome) string {
	if len(rest.event.IDs) > 0 { // an ID that is no longer a dead letter would fail the command
		rest.event.IDs = o.listLeftIDs()
	}
	names := nameAlone(ctx, o.group)
	again := append([]string{"redrive", quoteWord(names[0]), quoteWord(names[1])}, rest.formatFlags()...)
	var inOrder []string
	for _, step := range o.plan.Steps {
		if len(step.Arguments) > 0 { // the first is always the stream
			step.Arguments = slices.Concat(names[:1], step.Arguments[1:])
		}
		inOrder = append(inOrder, a.formatStep(&step, again))
	}
	outOfOrder := slices.Concat(again, []string{"--out-of-order"})
	return strings.Join(inOrder, "\n") + "\nIf an old event cannot overwrite newer data:\n  " + a.formatCommand(outOfOrder...)
}

// formatStep takes the words of the command that repeats the redrive.
func (a *app) formatStep(step *redriveplan.Step, again []string) string {
	purpose := step.Purpose + ":\n  "
	switch {
	case step.SQL != "":
		return purpose + step.SQL
	case step.RepeatsRedrive:
		return purpose + a.formatCommand(again...)
	case step.Command == "":
		return step.Purpose + "."
	}
	words := []string{step.Command}
	for _, argument := range step.Arguments {
		words = append(words, quoteWord(argument))
	}
	for flag := range slices.Chunk(step.Flags, 2) {
		words = append(words, flag[0], quoteWord(flag[1]))
	}
	return purpose + a.formatCommand(words...)
}

// listLeftIDs relies on both lists being in log order.
func (o *redriveOutcome) listLeftIDs() (ids []string) {
	left := o.plan.Left
	for i := range o.selected {
		e := &o.selected[i]
		if len(left) > 0 && left[0].Partition == e.Partition && left[0].Sequence == e.Sequence {
			ids = append(ids, e.ID)
			left = left[1:]
		}
	}
	return ids
}
