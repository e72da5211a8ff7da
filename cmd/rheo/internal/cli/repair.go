package cli

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/store"
)

// Repair commands such as redrive, discard and give-up all follow the same steps: find the selected events, ask before
// destroying anything, change the events in batches, and report how many changed. This file implements those steps, and
// the commands that need little else.

// repair describes one repair command.
type repair struct {
	thing string // "dead letter" or "event"
	// warning is the confirmation's format string, which takes the event count and the group. It is empty if the
	// command destroys nothing.
	warning string
	// noteRisks prints further warnings before the confirmation. It is required if warning is set.
	noteRisks func(ctx context.Context, group *rheo.Group, events []rheo.Event) error
	// result is the success message's format string, which takes the event count, the stream and the group.
	result string
	// pausedResult replaces result if a pause holds back the events. It is empty if the command delivers nothing.
	pausedResult string
	remark       string // follows the success message. Optional.
	field        string // the JSON field for the number of changed events

	ids, keys *[]string         // the values of --id and --key
	filter    *rheo.Filter      // nil if the command takes no event filter
	pending   *pendingSelection // nil if the command doesn't select pending events
	find      func(ctx context.Context, group *rheo.Group) iter.Seq2[rheo.Event, error]
	// noteSelection prints notes about what find has selected, before anything changes. Optional.
	noteSelection func()
	// checkSelection can stop the command before anything changes. Optional.
	checkSelection func(ctx context.Context, parts []repairPart) error
	// change returns how many events it changed.
	change func(ctx context.Context, c *connection, group *rheo.Group, events []rheo.Event) (int64, error)
	// addFields runs after the change, and adds to the JSON result. It may be nil.
	addFields func(ctx context.Context, groups groupList, result map[string]any)
	// explainRest runs after the result is printed, and returns an error if change has left some of the events. Optional.
	explainRest func(ctx context.Context, groups groupList) error
}

// repairPart is the part of a repair that concerns one group.
type repairPart struct {
	group    *rheo.Group
	priority string // empty if there is no other part
	events   []rheo.Event
	changed  int64
}

func (a *app) newRepairCommand(name, short string, isByPosition func() bool, r *repair) *cobra.Command {
	var confirmed bool
	cmd := a.newGroupsCommand(name, short, isByPosition, func(ctx context.Context, c *connection, groups groupList) error {
		parts, err := a.findParts(ctx, groups, r)
		if r.noteSelection != nil { // even after an error, because the notes can explain why an --id matched nothing
			r.noteSelection()
		}
		if err != nil {
			return err
		}
		if err := a.checkRepair(ctx, groups, r, parts, confirmed); err != nil {
			return err
		}
		var changed int64
		err = groups.changeEach(func(i int, group *rheo.Group) (err error) {
			part := &parts[i]
			part.changed, err = a.changeInSteps(ctx, name, int64(len(part.events)), func(ctx context.Context) (int64, error) {
				return r.change(ctx, c, group, part.events)
			})
			changed += part.changed
			return err
		})
		if err != nil {
			return err
		}
		if changed == 0 {
			a.notePatterns(*r.keys)
		}
		if changed == 0 && r.pending != nil {
			a.explainNoPending(ctx, groups, r.pending)
		}
		result := map[string]any{"stream": groups[0].Stream().Name(), "group": groups[0].Name(), r.field: changed}
		if r.addFields != nil {
			r.addFields(ctx, groups, result)
		}
		err = a.printRepaired(ctx, r, parts, result)
		if err != nil || r.explainRest == nil {
			return err
		}
		return r.explainRest(ctx, groups)
	})
	if r.warning != "" {
		addConfirm(cmd, &confirmed)
	}
	return a.refuseEmptyFlags(cmd)
}

// checkRepair explains an empty selection, refuses a mistaken one, and asks before a destructive repair.
func (a *app) checkRepair(ctx context.Context, groups groupList, r *repair, parts []repairPart, confirmed bool) error {
	parts = slices.DeleteFunc(slices.Clone(parts), func(p repairPart) bool { return len(p.events) == 0 })
	if len(parts) == 0 {
		if r.filter != nil {
			a.explainNoMatchIn(ctx, groups.listStreams(), *r.filter)
		}
		return nil
	}
	if r.filter != nil {
		if err := refuseUnknownPaths(ctx, groups.listStreams(), *r.filter); err != nil {
			return err
		}
	}
	if r.warning != "" && !confirmed {
		for _, part := range parts {
			if err := r.noteRisks(ctx, part.group, part.events); err != nil {
				return err
			}
		}
		if err := a.confirm(ctx, fmt.Sprintf(r.warning, countParts(parts, r.thing), groups[0].Name())); err != nil {
			return err
		}
	}
	if r.checkSelection == nil {
		return nil
	}
	return r.checkSelection(ctx, parts)
}

// countParts returns a text such as "3 events", or "3 events (1 normal and 2 high)" for a queue.
func countParts(parts []repairPart, thing string) string {
	total := 0
	var counts []string
	for _, part := range parts {
		total += len(part.events)
		counts = append(counts, formatNumber(len(part.events))+" "+part.priority)
	}
	if parts[0].priority == "" {
		return countOf(total, thing)
	}
	return countOf(total, thing) + " (" + joinWithAnd(counts) + ")"
}

func (a *app) printRepaired(ctx context.Context, r *repair, parts []repairPart, result map[string]any) error {
	var lines []string
	var priorities []map[string]any
	pauses := make([]reasons.Pauses, len(parts))
	for i, part := range parts {
		format := r.result
		if r.pausedResult != "" {
			pauses[i] = readPauses(ctx, part.group).OfKeys(append(listKeys(part.events), *r.keys...)...)
		}
		if !pauses[i].IsEmpty() {
			format = r.pausedResult
		}
		stream := part.group.Stream().Name()
		lines = append(lines, fmt.Sprintf(format, countOf(part.changed, r.thing), stream, part.group.Name()))
		priorities = append(priorities, map[string]any{"stream": stream, r.field: part.changed})
	}
	if len(parts) > 1 {
		result["priorities"] = priorities
	}
	if r.remark != "" {
		lines = append(lines, r.remark)
	}
	err := a.printResult(result, "%s", strings.Join(lines, "\n"))
	for i, part := range parts {
		a.notePauses(ctx, part.group, pauses[i])
	}
	return err
}

// changeInSteps runs change with a progress bar. total is countOnly if the number of events is unknown. If change fails
// partway, the error says how many events were changed.
func (a *app) changeInSteps(ctx context.Context, label string, total int64, change func(context.Context) (int64, error)) (int64, error) {
	var changed atomic.Int64
	bar := &searchProgress{app: a, label: label, bar: a.showProgress(label, total, changed.Load)}
	n, err := change(rheo.WithSearchProgress(rheo.WithProgress(ctx, changed.Store), bar.updateBar))
	bar.hide()
	if err != nil && n > 0 {
		return n, fmt.Errorf("stopped after %s: %w", countOf(n, "event"), err)
	}
	return n, err
}

// findParts returns each group's events to repair, without their payloads. An --id that matches nothing is probably a
// typo, so it fails the command before anything changes.
func (a *app) findParts(ctx context.Context, groups groupList, r *repair) ([]repairPart, error) {
	var found atomic.Int64
	bar := a.showProgress("reading", countOnly, found.Load)
	defer bar.stop()
	missing := slices.Clone(*r.ids)
	var parts []repairPart
	for _, group := range groups {
		part := repairPart{group: group, priority: groups.namePriority(group.Stream().Name())}
		for event, err := range r.find(ctx, group) {
			if err != nil {
				return nil, err
			}
			event.Payload = nil
			event.Metadata = nil
			part.events = append(part.events, event)
			missing = slices.DeleteFunc(missing, func(id string) bool { return id == event.ID })
			found.Add(1)
		}
		parts = append(parts, part)
	}
	if len(missing) > 0 {
		return nil, r.explainMissing(ctx, groups, missing[0])
	}
	return parts, nil
}

// explainMissing returns the error for an --id that matched nothing, pointing out if the event does exist in a stream.
func (r *repair) explainMissing(ctx context.Context, groups groupList, id string) error {
	hasEvent := func(group *rheo.Group) bool {
		stored, err := findByID(ctx, group.Stream(), id)
		return err == nil && len(stored) > 0
	}
	if r.thing == "event" && slices.ContainsFunc(groups, hasEvent) {
		return fmt.Errorf("nothing has changed, because the event %q is finished, is a dead letter, has not been delivered yet, "+
			"or does not match the other flags", id)
	}
	return fmt.Errorf("there is no such %s with the ID %q; nothing has changed", r.thing, id)
}

const discardHelp = `Removes dead letters. Their events count as finished by the group, and you can
replay them until retention removes them.

Without flags, it selects all of the group's dead letters. To preview the
selection, use the same flags with "rheo dead-letters".

` + deadLetterFilterHelp

func (a *app) newDiscardCommand() *cobra.Command {
	var filter deadLetterFilter
	cmd := a.newRepairCommand("discard", "Remove dead letters", filter.isByPosition, &repair{
		thing: "dead letter", result: "removed %s of stream %s from group %s", field: "discarded",
		warning: "this removes %s of group %s, and their reasons are lost", noteRisks: a.noteLastCopies,
		ids: &filter.event.IDs, keys: &filter.event.Keys, filter: &filter.event, find: filter.findEvents,
		noteSelection: func() { a.noteFailureTimes(&filter, "discard") },
		change: func(ctx context.Context, _ *connection, group *rheo.Group, events []rheo.Event) (int64, error) {
			n, err := group.Discard(ctx, lettersOf(events)...)
			return int64(n), err
		},
	})
	cmd.Long = discardHelp
	cmd.Example = `  rheo discard orders billing --exact-reason 'order … has no address'
  rheo discard orders billing --failed-before 30d`
	filter.addFlags(cmd)
	return cmd
}

func (f *deadLetterFilter) findEvents(ctx context.Context, group *rheo.Group) iter.Seq2[rheo.Event, error] {
	return func(yield func(rheo.Event, error) bool) {
		for letter, err := range f.selectFrom(ctx, group) {
			if !yield(letter.Event, err) {
				return
			}
		}
	}
}

func lettersOf(events []rheo.Event) []rheo.DeadLetter {
	letters := make([]rheo.DeadLetter, len(events))
	for i := range events {
		letters[i].Event = events[i]
	}
	return letters
}

const retryNowHelp = `Makes events due immediately if they are waiting for a retry or were deferred by
an open circuit breaker. Their attempt counts are not reset. Use it when the
cause is fixed. Without flags, it applies to all such events of the group.

With --key alone, it also lifts any throttle that a handler has put on that key.
It ends no pause, so the events of a paused group or key still have to wait.

` + queueHelp

func (a *app) newRetryNowCommand() *cobra.Command {
	var filter pendingSelection
	cmd := a.newRepairCommand("retry-now", "Retry events now, whatever their backoff or circuit breaker", filter.isByPosition, &repair{
		thing: "event", result: "%s of stream %s will be delivered to group %s at once", field: "retried",
		pausedResult: "skipped the backoff of %s of stream %s in group %s",
		ids:          &filter.ids, keys: &filter.keys, pending: &filter, find: filter.findDelayed,
		change: func(ctx context.Context, c *connection, group *rheo.Group, events []rheo.Event) (int64, error) {
			if filter.isEmpty() {
				return group.RetryNow(ctx)
			}
			if filter.hasOnlyKeys() {
				return retryKeysNow(ctx, group, filter.keys)
			}
			if len(events) == 0 {
				return 0, nil
			}
			return c.store.Repair(ctx, store.RepairRequest{
				Stream: group.Stream().Name(), Group: group.Name(), Action: store.RetryNow, Ranges: rangesOf(events),
			})
		},
	})
	cmd.Long = retryNowHelp
	cmd.Example = `  rheo retry-now orders billing --reason 'connection refused'`
	filter.addFlags(cmd)
	return cmd
}

func retryKeysNow(ctx context.Context, group *rheo.Group, keys []string) (retried int64, err error) {
	for _, key := range keys {
		n, err := group.RetryKeyNow(ctx, key)
		retried += n
		if err != nil {
			return retried, err
		}
	}
	return retried, nil
}

// rangesOf converts events to sequence ranges per partition. The events must be sorted by partition and sequence.
func rangesOf(events []rheo.Event) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for i := range events {
		e := &events[i]
		ranges[e.Partition] = store.ExtendRanges(ranges[e.Partition], e.Sequence)
	}
	return ranges
}

// findDelayed returns the selected events that have failed or are deferred. It includes all deferred events, because
// only the store knows which ones a circuit breaker deferred. With no filter or only --key it returns nothing, since
// RetryNow and RetryKeyNow need no list.
func (f *pendingSelection) findDelayed(ctx context.Context, group *rheo.Group) iter.Seq2[rheo.Event, error] {
	if f.hasOnlyKeys() {
		return func(func(rheo.Event, error) bool) {}
	}
	return f.findPending(ctx, group, func(e *rheo.PendingEvent) (isWanted bool, whyNot string) {
		if e.Consumer != "" {
			return false, "is already in flight"
		}
		return !waitsForTurn(e), "has no delay, and waits only for its turn"
	})
}

// findPending returns the selected pending events that choose accepts. If choose rejects an event that was named with
// --id, findPending fails with the reason.
func (f *pendingSelection) findPending(
	ctx context.Context, group *rheo.Group, choose func(*rheo.PendingEvent) (isWanted bool, whyNot string),
) iter.Seq2[rheo.Event, error] {
	return func(yield func(rheo.Event, error) bool) {
		for event, err := range group.Pending(ctx) {
			if err != nil {
				yield(rheo.Event{}, err)
				return
			}
			if !f.selectsEvent(&event) {
				continue
			}
			isWanted, whyNot := choose(&event)
			if !isWanted && len(f.ids) > 0 {
				yield(rheo.Event{}, fmt.Errorf("nothing has changed, because the event %q %s", event.ID, whyNot))
				return
			}
			if isWanted && !yield(event.Event, nil) {
				return
			}
		}
	}
}
