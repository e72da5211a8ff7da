package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

const jobsPeriodicHelp = `Lists the periodic jobs of a queue, or of all queues, with their last and next
run. A job is listed once a process has registered it and run its queue.

With --run, it adds one job with the same type, key, arguments and priority,
and leaves the schedule alone. That job does not count as the last run. If an
earlier unique job keeps it out, the command names that one and exits with 1.`

func (a *app) newJobsPeriodicCommand() *cobra.Command {
	var name, key string
	run := func(ctx context.Context, queues []string) error {
		switch {
		case name != "" && len(queues) == 0:
			return usagef("--run needs the job's queue, as in:\n  %s", a.formatCommand("jobs periodic", "QUEUE", "--run", quoteWord(name)))
		case name == "" && key != "":
			return usagef("--key works only with --run")
		}
		return a.withStore(ctx, func(c *connection) error {
			_, err := findQueues(ctx, c, &jobs.Filter{Streams: queues})
			switch {
			case errors.Is(err, errNoJobs):
				a.printNote("%s\n%s", errNoJobs, noJobsAdvice)
				return nil
			case err != nil:
				return err
			case name != "":
				return a.runPeriodic(ctx, c, queues[0], name, key)
			}
			return a.listPeriodic(ctx, c, queues)
		})
	}
	cmd := a.newCommand("periodic [QUEUE] [flags]", "List periodic jobs, or run one now", cobra.MaximumNArgs(1), run)
	cmd.Long = jobsPeriodicHelp
	cmd.Example = `  rheo jobs periodic
  rheo jobs periodic mail --run digest`
	cmd.Flags().StringVar(&name, "run", "", "run the periodic job with this `name` now")
	cmd.Flags().StringVar(&key, "key", "", "the job's key, if its name has several")
	return a.refuseEmptyFlags(cmd)
}

func (a *app) listPeriodic(ctx context.Context, c *connection, queues []string) error {
	all, err := jobs.NewAdmin(c.Client).Periodic(ctx, queues...)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		a.printNote("There are no periodic jobs. One is listed once a process has registered it and run its queue.")
		return nil
	}
	if a.json {
		for i := range all {
			if err := writeJSON(a.stdout, &all[i]); err != nil {
				return err
			}
		}
		return nil
	}
	t := newTable("QUEUE", "NAME", "KEY", "LAST RUN", "STATUS", "NEXT RUN")
	for i := range all {
		p := &all[i]
		last := "none"
		if p.Last.ID != "" {
			last = formatDuration(time.Since(p.Last.RunAt)) + " ago"
		}
		t.add(formatText(p.Queue), formatText(p.Name), formatText(wording.Key(p.Key)), last, string(p.Last.Status), describeNextRun(p.Next))
	}
	return a.printTable(t)
}

func describeNextRun(next jobs.Occurrence) string {
	switch {
	case next.Status != jobs.Queued:
		return string(next.Status)
	case next.RunAt.Before(time.Now()):
		return "overdue"
	}
	return "in " + formatDuration(time.Until(next.RunAt))
}

func (a *app) runPeriodic(ctx context.Context, c *connection, queue, name, key string) error {
	id, isNew, err := jobs.NewAdmin(c.Client).RunPeriodic(ctx, queue, name, key)
	if errors.Is(err, rheo.ErrNotFound) || errors.Is(err, rheo.ErrInvalid) { // withStore would advise the user to create a stream
		return withAdvice(errors.New(err.Error()), "To list the names, and the keys for --key:\n  %s", a.formatCommand("jobs periodic", quoteWord(queue)))
	}
	if err != nil {
		return err
	}
	show := a.formatCommand("jobs show", quoteWord(id))
	if !isNew {
		return withAdvice(fmt.Errorf("nothing was added, because the job is unique and %q has its key", id), "To see that job:\n  %s", show)
	}
	if err := a.printResult(map[string]string{"id": id}, "queued the job %s", id); err != nil {
		return err
	}
	a.noteJobPauses(ctx, c, jobs.Filter{Filter: rheo.Filter{IDs: []string{id}}, Streams: []string{queue}})
	a.printNote("To follow it:\n  %s", show)
	return nil
}
