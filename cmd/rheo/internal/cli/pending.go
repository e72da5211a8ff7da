package cli

import (
	"context"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

// pendingFilter selects events that a group has begun and not finished.
type pendingFilter struct {
	ids    []string
	reason string
}

func (f *pendingFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.ids, "id", nil, "the event with this `ID`; you can repeat it")
	addReason(cmd, &f.reason)
}

func (f *pendingFilter) selectFrom(ctx context.Context, group *rheo.Group) iter.Seq2[rheo.PendingEvent, error] {
	return func(yield func(rheo.PendingEvent, error) bool) {
		for event, err := range group.Pending(ctx) {
			if err == nil && (len(f.ids) > 0 && !slices.Contains(f.ids, event.ID) || !containsReason(event.LastError, f.reason)) {
				continue
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

const pendingHelp = `Shows the events that a group has begun and not finished. A consumer works on
them, or they have failed and wait for the next attempt.

To try them now, use "rheo retry-now". To stop trying, use "rheo give-up".`

func (a *app) newPendingCommand() *cobra.Command {
	var filter pendingFilter
	var limit int
	cmd := a.newCommand("pending STREAM GROUP [flags]", "Show the events that are in flight or wait for a retry", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				events := filter.selectFrom(ctx, c.Stream(args[0]).Group(args[1]))
				return printEvents(a, events, limit, "pending events", (*eventPrinter).printPending)
			})
		})
	cmd.Long = pendingHelp
	addInt(cmd, &limit, "limit", 0, 1, math.MaxInt, "show at most so many")
	filter.addFlags(cmd)
	return cmd
}

func (p *eventPrinter) printPending(e *rheo.PendingEvent) error {
	if p.app.json {
		return writeJSON(p.w, e)
	}
	return p.printLines(
		fmt.Sprintf(deadLetterFormat, "PARTITION", "SEQUENCE", "NEXT ATTEMPT", "FAILED", "TYPE", "KEY"), "    ID  REASON",
		fmt.Sprintf(deadLetterFormat, strconv.Itoa(e.Partition), strconv.FormatInt(e.Sequence, 10), formatNextAttempt(e),
			strconv.Itoa(e.Attempts), formatText(e.Type), formatText(e.Key)),
		"    "+e.ID+"  "+describePending(e),
	)
}

func formatNextAttempt(e *rheo.PendingEvent) string {
	switch {
	case e.Consumer != "":
		return "in flight"
	case e.Until.IsZero():
		return "now"
	}
	return "in " + formatDuration(time.Until(e.Until))
}

// describePending says why the event is not finished.
func describePending(e *rheo.PendingEvent) string {
	reason := formatText(e.LastError)
	switch {
	case e.Consumer != "" && e.Attempts > 0:
		return "handled by " + formatText(e.Consumer) + "; before: " + reason
	case e.Consumer != "":
		return "handled by " + formatText(e.Consumer)
	case e.LastError != "":
		return reason
	case e.Until.IsZero():
		return "waits for a consumer"
	}
	return "given back, or its process has ended"
}

// waitsForRetry reports whether the event has failed and waits for the next attempt.
func waitsForRetry(e *rheo.PendingEvent) bool { return e.Consumer == "" && e.Attempts > 0 }

// printWaiting prints who holds events of the group, and why others wait. It looks only at the first ones, because there may be many.
func (a *app) printWaiting(ctx context.Context, group *rheo.Group, ordering rheo.Ordering, args []string) error {
	const most = 10_000
	counts, keys, holders := make(reasonCounts), make(busyKeys), make(leaseHolders)
	seen := 0
	for event, err := range group.Pending(ctx) {
		if err != nil {
			return err
		}
		if waitsForRetry(&event) {
			counts.add(event.LastError, event.Until)
		}
		if ordering != rheo.OrderingNone {
			keys.add(&event)
		}
		holders.add(&event)
		seen++
		if seen == most {
			break
		}
	}
	if err := holders.print(a, seen == most); err != nil {
		return err
	}
	if err := keys.print(a); err != nil || len(counts) == 0 {
		return err
	}
	t := newTable(">COUNT", ">NEXT ATTEMPT", "REASON")
	for _, r := range counts.listSimilar() {
		next := "now"
		if time.Until(r.First) > 0 {
			next = "in " + formatDuration(time.Until(r.First))
		}
		t.add(formatNumber(r.Count), next, formatText(r.Reason))
	}
	if err := a.printText("\nevents that wait for a retry:"); err != nil {
		return err
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	a.suggest("to see each event", "pending", args)
	a.suggest("to try them now", "retry-now", args)
	return nil
}
