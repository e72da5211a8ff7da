package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

const waitHelp = `Waits until the group has finished every event before the position. The default
is the current end of the stream, so a deploy script can wait until a new
group has caught up. Dead letters count as finished; the result says how many
there are. With --fail-on-dead-letters, one before the position makes the exit
code 1. With --id, it waits only for that event, and fails if the event becomes
a dead letter.

Progress goes to stderr every 5 seconds, with what is wrong and when the backlog
will be done. If --timeout expires, the exit code is 1, and the message says
what the group is still waiting for.

` + queueHelp + `
A position with sequence numbers covers only one priority. A job that is added
later does not prolong the wait, even if it is the last job of a batch.

` + positionHelp

// waitRequest says what to wait for: the event with the given id if that is set, or else the position.
type waitRequest struct {
	id, key  string
	position rheo.Position
	timeout  time.Duration

	failsOnDeadLetters bool
}

func (a *app) newWaitCommand() *cobra.Command {
	r := waitRequest{position: rheo.End}
	cmd := a.newCommand("wait STREAM [GROUP [POSITION]] [flags]", "Wait until a group has caught up, or has finished an event", cobra.RangeArgs(1, 3),
		func(ctx context.Context, args []string) error {
			if err := r.readArguments(args); err != nil {
				return err
			}
			return a.withStore(ctx, func(c *connection) error {
				groups, err := a.resolveGroups(ctx, c.Client, args, len(args) == 3 && sequences.MatchString(strings.TrimSpace(args[2])))
				if err != nil {
					return err
				}
				return a.waitForGroups(ctx, groups, &r)
			})
		})
	cmd.Long = waitHelp
	cmd.Example = `  rheo wait orders search-v2 --timeout 2h --fail-on-dead-letters
  rheo wait orders billing --id o-17/placed --key alice`
	cmd.Flags().StringVar(&r.id, "id", "", "wait only for the event with this `ID`")
	cmd.Flags().StringVar(&r.key, "key", "", "the `KEY` of that event, which saves a search")
	cmd.Flags().Var(durationFlag{&r.timeout, time.Millisecond, maxAge}, "timeout", "fail after this time (default never)")
	cmd.Flags().BoolVar(&r.failsOnDeadLetters, "fail-on-dead-letters", false, "fail if an event before the position is a dead letter")
	return a.refuseEmptyFlags(cmd)
}

func (r *waitRequest) readArguments(args []string) error {
	hasPosition := len(args) == 3
	switch {
	case r.id == "" && r.key != "":
		return usagef("--key needs --id")
	case r.id != "" && hasPosition:
		return usagef("give a position or --id, not both")
	case !hasPosition:
		return nil
	}
	position, err := parsePosition(args[2])
	if err != nil {
		return usagef("the position %q %v", args[2], err)
	}
	r.position = position
	return nil
}

func (a *app) waitForGroups(ctx context.Context, groups groupList, r *waitRequest) error {
	reporting, stopReports := context.WithCancel(ctx)
	var reports sync.WaitGroup
	reports.Go(func() { a.reportUnfinished(reporting, groups) })
	awaited, waitErr := r.waitForAll(ctx, groups)
	stopReports()
	reports.Wait()
	if errors.Is(waitErr, rheo.ErrDeadLetter) {
		names := []string{a.args[0], groups[0].Name()}
		if len(groups) == 1 {
			names = nameAlone(ctx, groups[0])
		}
		command := a.formatCommand("dead-letters", quoteWord(names[0]), quoteWord(names[1]))
		return withAdvice(waitErr, "Fix the cause, redeliver the dead letters, and wait again. To see them:\n  %s", command)
	}
	if waitErr != nil && !errors.Is(waitErr, rheo.ErrNotFound) {
		return waitErr
	}
	infos, err := awaited.readInfos(ctx)
	switch {
	case err != nil:
		return err
	// The group exists, so drop ErrNotFound from the chain, or withStore would suggest creating the group.
	case waitErr != nil:
		return errors.New(waitErr.Error())
	case r.id != "":
		return a.printAwaitedEvent(ctx, awaited[0], &infos[0], r)
	}
	var lines []string
	for i := range infos {
		g := &infos[i]
		lines = append(lines, fmt.Sprintf("group %s of stream %s has caught up, with %s", g.Name, g.Stream, countOf(g.DeadLetters, "dead letter")))
	}
	return a.printResult(sumGroups(infos), "%s", strings.Join(lines, "\n"))
}

// waitForAll returns the groups that it has waited for. It waits for them concurrently, so that their ends are all those
// at the start of the command, and a timeout names every priority that is behind.
func (r *waitRequest) waitForAll(ctx context.Context, groups groupList) (awaited groupList, err error) {
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	awaited = groups
	if r.id != "" && len(groups) > 1 {
		awaited, err = r.findEvent(ctx, groups)
		if err != nil {
			return nil, err
		}
	}
	errs := make([]error, len(awaited))
	var waits sync.WaitGroup
	for i, group := range awaited {
		waits.Go(func() { errs[i] = r.wait(ctx, group) })
	}
	waits.Wait()
	return awaited, errors.Join(errs...)
}

// findEvent returns the groups whose stream has the awaited event.
func (r *waitRequest) findEvent(ctx context.Context, groups groupList) (found groupList, err error) {
	filter := rheo.Filter{IDs: []string{r.id}}
	if r.key != "" {
		filter.Keys = []string{r.key}
	}
	for _, group := range groups {
		n, err := countAll(findStored(ctx, group.Stream(), filter, 1))
		if err != nil {
			return nil, err
		}
		if n > 0 {
			found = append(found, group)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no priority of the queue %q has such an event with the ID %q in its log; if it is scheduled, wait after it is due",
			groups[0].Stream().Name(), r.id)
	}
	return found, nil
}

func (r *waitRequest) wait(ctx context.Context, group *rheo.Group) error {
	if r.id == "" && r.failsOnDeadLetters {
		return waitWithoutDeadLetters(ctx, group, r.position)
	}
	if r.id == "" {
		return group.WaitFor(ctx, r.position)
	}
	if r.key != "" {
		return group.Wait(ctx, rheo.Event{ID: r.id, Key: r.key})
	}
	events, err := findByID(ctx, group.Stream(), r.id)
	if err != nil {
		return err
	}
	if len(events) == 0 {
		return fmt.Errorf("stream %q has no event with the ID %q in its log; if the event is scheduled, wait after it is due", group.Stream().Name(), r.id)
	}
	return group.Wait(ctx, events...)
}

// waitWithoutDeadLetters waits for the position, and fails if an event up to it is a dead letter. Later dead letters
// are ignored, because new events may fail at any time.
func waitWithoutDeadLetters(ctx context.Context, group *rheo.Group, position rheo.Position) error {
	through, err := group.Stream().ResolvePosition(ctx, position)
	if err != nil {
		return err
	}
	sequences := make([]string, len(through))
	for i, sequence := range through {
		sequences[i] = strconv.FormatInt(sequence, 10)
	}
	if err := group.WaitFor(ctx, rheo.Position(strings.Join(sequences, "."))); err != nil {
		return err
	}
	for letter, err := range group.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return err
		}
		if letter.Partition < len(through) && letter.Sequence <= through[letter.Partition] {
			return fmt.Errorf("group %s has reached the position, but %w", group.Name(), &rheo.DeadLetterError{Letter: letter})
		}
	}
	return nil
}

// reportUnfinished prints the groups' progress until ctx is cancelled. It prints lines instead of a progress bar,
// because a deploy script's output usually goes to a log.
func (a *app) reportUnfinished(ctx context.Context, groups groupList) {
	const (
		firstDelay = 500 * time.Millisecond
		interval   = 5 * time.Second
	)
	timer := time.NewTimer(firstDelay)
	defer timer.Stop()
	findings := make([][]diagnosis.Finding, len(groups))
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		states, err := a.readStates(ctx, groups[0].Stream().Client(), func() ([]rheo.GroupInfo, error) { return groups.readInfos(ctx) })
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			a.printError(err)
		default:
			for i := range states {
				diagnosed := newDiagnosedGroup(&states[i])
				findings[i] = a.printProgress(&diagnosed, groups.namePriority(diagnosed.Stream), findings[i])
			}
		}
		timer.Reset(interval)
	}
}

// printProgress prints the counts and any findings that are not in last. It returns the findings for the next call.
func (a *app) printProgress(g *diagnosedGroup, priority string, last []diagnosis.Finding) []diagnosis.Finding {
	a.printNote("%s", labelWithPriority(priority, describeUnfinished(&g.GroupInfo)))
	hasPrinted := false
	for _, f := range sortFindings(*g) {
		isKnown := slices.ContainsFunc(last, func(l diagnosis.Finding) bool { return l.Cause == f.Cause && l.Severity == f.Severity })
		if !isKnown && !f.IsPast() {
			a.printNote("%s", a.formatGroupFinding(&f))
			hasPrinted = true
		}
	}
	if !hasPrinted && g.Diagnosis.Outlook != nil {
		a.printNote("%s", formatText(g.Diagnosis.Outlook.Text))
	}
	return g.Diagnosis.Findings
}
