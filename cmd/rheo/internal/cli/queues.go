package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/queuehealth"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

const queuesHelp = `Shows how each job queue is doing, or each priority of one queue.

  BACKLOG  how many jobs have fallen due and are not running, including
           those that are snoozed or waiting for a retry
  OLDEST   how long ago the oldest of them fell due
  RUNNING  how many jobs are running
  WORKERS  how many can run at once; a queue's priorities share them
  RATE     how fast jobs have been finishing in the last few minutes
  PAUSED   "yes", or the paused priorities if the others are not

Below the table, it lists problems and what to do about them, worst first.
"rheo lag QUEUE" has the technical details.`

func (a *app) newQueuesCommand() *cobra.Command {
	cmd := a.newCommand("queues [QUEUE]", "Show whether job queues keep up, or pause one", cobra.MaximumNArgs(1),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				queues, err := a.judgeQueues(ctx, c.Client, args)
				switch {
				case err != nil:
					return err
				case a.json:
					return printEach(a.stdout, queues)
				case len(queues) == 0:
					a.printNote("This store has no job queues. A program creates one with jobs.Open.")
					return nil
				}
				return errors.Join(a.printQueues(queues, len(args) > 0), a.printQueueProblems(queues))
			})
		})
	cmd.Long = queuesHelp
	cmd.AddCommand(a.newQueuesPauseCommand(), a.newQueuesResumeCommand())
	return a.addWatch(a.addSample(cmd))
}

func (a *app) judgeQueues(ctx context.Context, client *rheo.Client, names []string) ([]queuehealth.Queue, error) {
	var infos []jobs.QueueInfo
	groups, err := a.diagnoseGroups(ctx, client, func() (_ []rheo.GroupInfo, err error) {
		infos, err = a.describeQueues(ctx, client, names, "")
		if len(names) > 0 && len(infos) > 0 && infos[0].Name != names[0] {
			return nil, usagef("%q is only one priority; name its queue, %q", names[0], infos[0].Name)
		}
		return queuehealth.ListGroups(infos), err
	})
	if err != nil {
		return nil, err
	}
	states := make([]diagnosis.State, len(groups))
	for i := range groups {
		states[i] = *groups[i].state
	}
	return queuehealth.Judge(infos, states), nil
}

func (a *app) printQueues(queues []queuehealth.Queue, showsPriorities bool) error {
	t := newTable("QUEUE", ">BACKLOG", ">OLDEST", ">RUNNING", ">WORKERS", ">RATE", ">FAILED", "PAUSED")
	var verdicts []string
	for i := range queues {
		q := &queues[i]
		addRow := func(name string, c jobs.Counts, workers string, rate float64, paused string) {
			oldest := "-"
			if c.Backlog > 0 {
				oldest = formatDuration(q.Wait(c.WaitingSince))
			}
			t.add(name, formatNumber(c.Backlog), oldest, formatNumber(c.Running), workers, wording.Rate(rate), formatNumber(c.Failed), paused)
		}
		addRow(q.Label(), q.Counts, formatNumber(q.Workers), q.Rate, formatPaused(q.Paused, q.ListPaused()))
		if !showsPriorities {
			continue
		}
		for j := range q.Priorities {
			p := &q.Priorities[j]
			addRow("  "+string(p.Priority), p.Counts, "", p.Rate, formatPaused(p.Group.Paused, nil))
		}
		verdicts = append(verdicts, q.Label()+": "+q.VerdictText)
	}
	if err := a.printTable(t); err != nil || !showsPriorities {
		return err
	}
	return a.printText("\n%s", strings.Join(verdicts, "\n"))
}

func formatPaused(reason string, pausedPriorities []string) string {
	switch {
	case reason != "":
		return "yes"
	case len(pausedPriorities) > 0:
		return strings.Join(pausedPriorities, ",")
	}
	return "no"
}

func (a *app) printQueueProblems(queues []queuehealth.Queue) (err error) {
	var all []diagnosis.Finding
	for i := range queues {
		for _, p := range queues[i].Problems {
			p.Summary = queues[i].Label() + " " + p.Summary
			all = append(all, p.Finding)
		}
	}
	slices.SortStableFunc(all, func(a, b diagnosis.Finding) int { return diagnosis.Compare(&a, &b) })
	for _, f := range all {
		text := f.Summary + ". " + f.Detail
		if f.Error != "" {
			text += fmt.Sprintf(" %.200q.", f.Error)
		}
		found := database.Finding{Text: text, Advice: f.Advice, Command: a.formatAdvised(f.Command)}
		err = errors.Join(err, a.printText("\n%s", a.formatFinding(formatSeverity(f.Severity), found)))
	}
	return err
}

const queuesPauseHelp = `Stops a queue's jobs from starting, whatever their priority and in all
processes. Running jobs finish, and programs can still insert jobs. For one
priority, write mail:high, mail:normal or mail:low. A pause replaces any
earlier one.`

const queueGroupUsage = "choose by this `NAME` among queues that share a name"

func (a *app) newQueuesPauseCommand() *cobra.Command {
	var reason, group string
	var length time.Duration
	cmd := a.newCommand("pause QUEUE [flags]", "Pause a queue, with all its priorities", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			var until time.Time
			if length > 0 {
				until = time.Now().Add(length)
			}
			return a.changeQueuePause(ctx, args, group, func(g *rheo.Group) error { return a.replacePause(ctx, g, reason, until) })
		})
	cmd.Long = queuesPauseHelp
	cmd.Example = `  rheo queues pause mail --reason 'the provider is down' --for 2h`
	cmd.Flags().StringVar(&reason, "reason", "no reason given", "`TEXT` that tells others the reason for the pause")
	cmd.Flags().Var(durationFlag{&length, time.Second, maxAge}, "for", "end the pause after this time (default never)")
	cmd.Flags().StringVar(&group, "group", "", queueGroupUsage)
	return a.refuseEmptyFlags(cmd)
}

func (a *app) newQueuesResumeCommand() *cobra.Command {
	var group string
	cmd := a.newCommand("resume QUEUE [flags]", "Resume a queue, with all its priorities", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return a.changeQueuePause(ctx, args, group, func(g *rheo.Group) error { return g.Resume(ctx) })
		})
	cmd.Flags().StringVar(&group, "group", "", queueGroupUsage)
	return a.refuseEmptyFlags(cmd)
}

func (a *app) changeQueuePause(ctx context.Context, args []string, group string, change func(*rheo.Group) error) error {
	return a.withStore(ctx, func(c *connection) error {
		before, err := a.describeQueues(ctx, c.Client, args, group)
		if err != nil {
			return err
		}
		for i := range before {
			first := &before[i].Priorities[0].Group
			if before[i].Name == args[0] {
				err = queuehealth.ChangeGroups(ctx, c.Stream(args[0]).Group(first.Name), change)
			} else { // the name is that of one priority
				err = change(c.Stream(first.Stream).Group(first.Name))
			}
			if err != nil {
				return err
			}
		}
		after, err := a.describeQueues(ctx, c.Client, args, group)
		for i := range after {
			q := &after[i]
			state := "is not paused"
			if q.Paused != "" {
				state = describePauseEnd(q.Paused, q.PausedUntil)
			}
			counts := countOf(q.Backlog, "job") + " waiting, " + formatNumber(q.Running) + " running"
			err = errors.Join(err, a.printResult(q, "queue %s %s\n%s", args[0], state, counts))
		}
		return err
	})
}

// describeQueues describes the queue that args names, or else all. The group is optional.
func (a *app) describeQueues(ctx context.Context, client *rheo.Client, args []string, group string) ([]jobs.QueueInfo, error) {
	infos, err := jobs.NewAdmin(client).Queues(ctx, args...)
	if len(args) == 0 || err != nil && !errors.Is(err, rheo.ErrNotFound) {
		return infos, err
	}
	infos = slices.DeleteFunc(infos, func(q jobs.QueueInfo) bool { return group != "" && q.Priorities[0].Group.Name != group })
	if len(infos) == 0 { // not ErrNotFound, whose explanation would advise creating a stream
		name := args[0]
		if group != "" {
			name += " (" + group + ")"
		}
		return nil, withAdvice(fmt.Errorf("there is no queue %q", name), "To list the queues:\n  %s", a.formatCommand("queues"))
	}
	return infos, nil
}
