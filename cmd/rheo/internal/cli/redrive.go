package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/redriveplan"
)

const redriveHelp = `Redelivers dead letters to the group, starting with attempt 1. Without
flags, it selects all of the group's dead letters. To preview the selection,
use the same flags with "rheo dead-letters".

In an ordered group, it leaves a dead letter if a later event of its key, or of
its ordered partition, is finished or in flight, or if it cannot tell. It
redrives the others, shows how to replay the rest in order, and exits with 1.
If an old event cannot overwrite newer data, add --out-of-order.

` + deadLetterFilterHelp

// redrive is the state of the redrive command.
type redrive struct {
	filter     deadLetterFilter
	outOfOrder bool
	plan       *redriveplan.Plan // nil unless dead letters were left
}

func (a *app) newRedriveCommand() *cobra.Command {
	var r redrive
	cmd := a.newRepairCommand("redrive", "Redeliver dead letters to the group", &repair{
		thing: "dead letter", result: "%s of stream %s will be delivered to group %s again", field: "redriven",
		ids: &r.filter.event.IDs, keys: &r.filter.event.Keys, filter: &r.filter.event, find: r.filter.findEvents,
		noteSelection: func(args []string) { a.noteFailureTimes(&r.filter, "redrive", args) },
		change:        r.sendLetters,
		addFields: func(ctx context.Context, group *rheo.Group, result map[string]any) {
			result["left"] = r.countLeft()
			if r.outOfOrder {
				a.noteDisorder(ctx, group)
			}
		},
		explainRest: func(events []rheo.Event) error { return a.explainLeft(&r, events) },
	})
	cmd.Long = redriveHelp
	cmd.Example = `  rheo redrive orders billing --reason 'card service'
  rheo redrive orders billing --failed-since 1h`
	r.filter.addFlags(cmd)
	cmd.Flags().BoolVar(&r.outOfOrder, "out-of-order", false, "also redrive dead letters that were overtaken")
	cmd.Flags().Bool("confirm", false, "has no effect, and does not imply --out-of-order")
	return cmd
}

func (r *redrive) sendLetters(ctx context.Context, _ *connection, group *rheo.Group, events []rheo.Event) (int64, error) {
	if r.outOfOrder {
		ctx = rheo.AllowOutOfOrder(ctx)
	}
	n, err := group.Redrive(ctx, lettersOf(events)...)
	r.plan = redriveplan.New(ctx, group, err)
	if r.plan != nil { // the command first prints its result, and then fails in explainLeft
		return int64(n), nil
	}
	return int64(n), err
}

func (r *redrive) countLeft() int {
	if r.plan == nil {
		return 0
	}
	return len(r.plan.Left)
}

// noteDisorder leaves a trace in a script's output, for somebody who later finds stale data.
func (a *app) noteDisorder(ctx context.Context, group *rheo.Group) {
	info, err := group.Info(ctx)
	if err == nil && info.Config.Ordering != rheo.OrderingNone {
		a.printNote("With --out-of-order, a dead letter can arrive after later events of its %s.", info.Config.Ordering)
	}
}

// explainLeft returns an error with both ways on, or nil if all the selected events were redriven.
func (a *app) explainLeft(r *redrive, selected []rheo.Event) error {
	if r.plan == nil {
		return nil
	}
	inOrder := []string{r.plan.Command}
	for _, argument := range r.plan.Arguments {
		inOrder = append(inOrder, quoteWord(argument))
	}
	for i := 0; i < len(r.plan.Flags); i += 2 {
		inOrder = append(inOrder, r.plan.Flags[i], quoteWord(r.plan.Flags[i+1]))
	}
	rest := r.filter
	if len(rest.event.IDs) > 0 { // an ID that is no longer a dead letter would fail the command
		rest.event.IDs = r.listLeftIDs(selected)
	}
	outOfOrder := append([]string{"redrive", quoteWord(a.args[0]), quoteWord(a.args[1])}, rest.formatFlags()...)
	outOfOrder = append(outOfOrder, "--out-of-order")
	return withAdvice(errors.New(r.plan.Problem), "%s:\n  %s\nIf an old event cannot overwrite newer data:\n  %s",
		r.plan.Purpose, a.formatCommand(inOrder...), a.formatCommand(outOfOrder...))
}

// listLeftIDs relies on both lists being in log order.
func (r *redrive) listLeftIDs(selected []rheo.Event) (ids []string) {
	left := r.plan.Left
	for i := range selected {
		e := &selected[i]
		if len(left) > 0 && left[0].Partition == e.Partition && left[0].Sequence == e.Sequence {
			ids = append(ids, e.ID)
			left = left[1:]
		}
	}
	return ids
}
