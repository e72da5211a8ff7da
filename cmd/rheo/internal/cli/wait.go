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
	cmd := a.newCommand("wait STREAM GROUP [POSITION] [flags]", "Wait until a group has caught up, or has finished an event", cobra.RangeArgs(2, 3),
		func(ctx context.Context, args []string) error {
			if err := r.readArguments(args); err != nil {
				return err
			}
			return a.withStore(ctx, func(c *connection) error { return a.waitForGroup(ctx, c.Stream(args[0]).Group(args[1]), &r) })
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

func (a *app) waitForGroup(ctx context.Context, group *rheo.Group, r *waitRequest) error {
	reporting, stopReports := context.WithCancel(ctx)
	var reports sync.WaitGroup
	reports.Go(func() { a.reportUnfinished(reporting, group) })
	waitErr := r.wait(ctx, group)
	stopReports()
	reports.Wait()
	if errors.Is(waitErr, rheo.ErrDeadLetter) {
		command := a.formatCommand("dead-letters", quoteWord(group.Stream().Name()), quoteWord(group.Name()))
		return withAdvice(waitErr, "Fix the cause, redeliver the dead letters, and wait again. To see them:\n  %s", command)
	}
	if waitErr != nil && !errors.Is(waitErr, rheo.ErrNotFound) {
		return waitErr
	}
	info, err := group.Info(ctx)
	switch {
	case err != nil:
		return err
	// The group exists, so drop ErrNotFound from the chain, or withStore would suggest creating the group.
	case waitErr != nil:
		return errors.New(waitErr.Error())
	case r.id != "":
		return a.printAwaitedEvent(ctx, group, &info, r)
	}
	return a.printResult(info, "group %s of stream %s has caught up, with %s", info.Name, info.Stream, countOf(info.DeadLetters, "dead letter"))
}

func (r *waitRequest) wait(ctx context.Context, group *rheo.Group) error {
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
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

// reportUnfinished prints the group's progress until ctx is cancelled. It prints lines instead of a progress bar,
// because a deploy script's output usually goes to a log.
func (a *app) reportUnfinished(ctx context.Context, group *rheo.Group) {
	const (
		firstDelay = 500 * time.Millisecond
		interval   = 5 * time.Second
	)
	timer := time.NewTimer(firstDelay)
	defer timer.Stop()
	var findings []diagnosis.Finding
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		states, err := a.readStates(ctx, group.Stream().Client(), listOne(ctx, group))
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			a.printError(err)
		default:
			diagnosed := newDiagnosedGroup(&states[0])
			findings = a.printProgress(&diagnosed, findings)
		}
		timer.Reset(interval)
	}
}

// printProgress prints the counts and any findings that are not in last. It returns the findings for the next call.
func (a *app) printProgress(g *diagnosedGroup, last []diagnosis.Finding) []diagnosis.Finding {
	a.printNote("%s", describeUnfinished(&g.GroupInfo))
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
