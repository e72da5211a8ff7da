package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/reasons"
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
them, they have failed and wait for the next attempt, or they wait behind
their key. Or they are put off without a failure: by the handler, because a
consumer holds back their key or type, or after a crash.

To try them now, use "rheo retry-now". To stop trying, use "rheo give-up".`

func (a *app) newPendingCommand() *cobra.Command {
	var filter pendingFilter
	var limit int
	cmd := a.newCommand("pending STREAM GROUP [flags]", "Show the events that are in flight or wait for a retry", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				group := c.Stream(args[0]).Group(args[1])
				info, err := group.Info(ctx)
				if err != nil {
					return err
				}
				return printEvents(a, filter.selectFrom(ctx, group), limit, "pending events", func(p *eventPrinter, e *rheo.PendingEvent) error {
					return p.printPending(e, limitsKeys(&info.Config))
				})
			})
		})
	cmd.Long = pendingHelp
	addInt(cmd, &limit, "limit", 0, 1, math.MaxInt, "show at most so many")
	filter.addFlags(cmd)
	return cmd
}

func (p *eventPrinter) printPending(e *rheo.PendingEvent, limitsKeys bool) error {
	if p.app.json {
		return writeJSON(p.w, e)
	}
	next, why := formatNextAttempt(e), describePending(e)
	if limitsKeys && e.Key != "" && waitsForTurn(e) {
		next, why = "in turn", "waits behind its key"
	}
	titles := eventRow{fmt.Sprintf(deadLetterFormat, "PARTITION", "SEQUENCE", "NEXT ATTEMPT", "FAILED"), "TYPE", "KEY", "ID", "REASON"}
	first := fmt.Sprintf(deadLetterFormat, strconv.Itoa(e.Partition), strconv.FormatInt(e.Sequence, 10), next, strconv.Itoa(e.Attempts))
	return p.printRow(titles, eventRow{first, e.Type, e.Key, e.ID, why})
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
	return "put off without a failure"
}

// waitsForRetry reports whether the event has failed and waits for the next attempt.
func waitsForRetry(e *rheo.PendingEvent) bool { return e.Consumer == "" && e.Attempts > 0 }

// waitsForTurn reports whether the event waits although it has not failed and has no delay.
func waitsForTurn(e *rheo.PendingEvent) bool {
	return e.Consumer == "" && e.Attempts == 0 && e.Until.IsZero()
}

// limitsKeys reports whether events of the group can wait behind others with the same key.
func limitsKeys(c *rheo.GroupConfig) bool { return c.Ordering == rheo.OrderingKey || c.MaxPerKey > 0 }

// describeWaits splits the events that a group counts as retrying.
func describeWaits(g *rheo.GroupInfo) string {
	behind := "waiting for their turn"
	if limitsKeys(&g.Config) {
		behind = "behind their key"
	}
	return fmt.Sprintf("%s failed, %s %s, %s put off", formatNumber(g.Retrying-g.Behind-g.PutOff), formatNumber(g.Behind), behind, formatNumber(g.PutOff))
}

// printWaiting prints who holds events of the group, and why others wait. It looks only at the first ones, because there may be many.
func (a *app) printWaiting(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo, args []string) error {
	const most = 10_000
	counts, keys, holders := make(reasonCounts), make(busyKeys), make(leaseHolders)
	var failing reasons.Keys
	seen := 0
	for event, err := range group.Pending(ctx) {
		if err != nil {
			return err
		}
		if waitsForRetry(&event) {
			counts.add(event.LastError, event.Until)
		}
		if info.Config.Ordering != rheo.OrderingNone || limitsKeys(&info.Config) {
			keys.add(&event)
		}
		if event.Consumer == "" {
			failing.Add(event.Key, event.Attempts, event.LastError)
		}
		holders.add(&event)
		seen++
		if seen == most {
			break
		}
	}
	if all := info.InFlight + info.Retrying; seen == most && all > most {
		if err := a.printText("\nwhat follows counts only the first %s of %s pending events", formatNumber(most), formatNumber(all)); err != nil {
			return err
		}
	}
	if err := errors.Join(holders.print(a, seen == most), keys.print(a), a.printFailingKeys(failing.Failing())); err != nil || len(counts) == 0 {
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
