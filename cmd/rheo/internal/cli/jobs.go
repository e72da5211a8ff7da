package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// This file lists jobs. The subcommands are in jobs_show.go and jobs_change.go, and jobs_filter.go has what all of them
// use to select jobs.

const jobsHelp = `Lists the jobs of a queue, or of all queues, starting with the one that is due
last. A terminal shows 20 unless you set --limit, each with its progress or its
error. A pipe gets them all, and their results too.

An event that was appended or scheduled, instead of inserted as a job, is listed
only after its first delivery. The command tells you if there may be any.

If your stream is called show, retry, cancel or periodic, write -- before it.

` + jobFilterHelp

// jobsOnTerminal is the default limit on a terminal, where the latest jobs would otherwise scroll out of sight.
const jobsOnTerminal = 20

func (a *app) newJobsCommand() *cobra.Command {
	var filter jobs.Filter
	var limit int
	cmd := a.newCommand("jobs [STREAM] [flags]", "List jobs, show one, run them again or cancel them", cobra.MaximumNArgs(1),
		func(ctx context.Context, args []string) error {
			if len(args) > 0 {
				filter.Streams = args
			}
			if a.width > 0 && !a.json {
				limit = cmp.Or(limit, jobsOnTerminal)
				filter.OmitResults = true
			}
			return a.withStore(ctx, func(c *connection) error { return a.listJobs(ctx, c, filter, limit) })
		})
	cmd.Long = jobsHelp
	cmd.Example = `  rheo jobs exports --key customer-7
  rheo jobs --status failed --since 1d --where 'metadata.tenant = acme'`
	a.addJobFilter(cmd, &filter)
	addInt(cmd, &limit, "limit", 0, 1, math.MaxInt, "show at most this many")
	cmd.AddCommand(a.newJobsShowCommand(), a.newJobsRetryCommand(), a.newJobsCancelCommand(), a.newJobsPeriodicCommand())
	return a.addWatch(cmd)
}

func (a *app) listJobs(ctx context.Context, c *connection, filter jobs.Filter, limit int) error {
	_, err := findQueues(ctx, c, &filter)
	if errors.Is(err, errNoJobs) {
		a.printNote("%s\n%s", errNoJobs, noJobsAdvice)
		return nil
	}
	if err != nil {
		return err
	}
	printed := 0
	records := jobs.NewAdmin(c.Client).Query(ctx, filter)
	err = printEvents(a, records, limit, "matching jobs", func(p *eventPrinter, r *jobs.Record) error {
		printed++
		return p.printJob(r)
	})
	if err == nil && printed == 0 {
		a.explainNoJobs(ctx, jobs.NewAdmin(c.Client), filter)
	}
	switch {
	case err != nil:
		return err
	case limit > 0 && printed == limit:
		a.printNote("The list stops at %s. To look for older ones, raise --limit.", countOf(limit, "job"))
	case filter.BatchID == "" && (len(filter.Statuses) == 0 || slices.Contains(filter.Statuses, jobs.Queued)):
		a.noteUnlisted(ctx, jobs.NewAdmin(c.Client), filter.Streams)
	}
	return nil
}

func (p *eventPrinter) printJob(r *jobs.Record) error {
	if p.app.json {
		return writeJSON(p.w, newJobLine(r))
	}
	const format = "%-20s  %-9s  %7s"
	titles := eventRow{fmt.Sprintf(format, "DUE", "STATUS", "ATTEMPT"), "TYPE", "KEY", "ID", "PROGRESS, RESULT OR ERROR"}
	if p.app.width > 0 {
		titles.text = "PROGRESS OR ERROR"
	}
	p.hasTextLine = true
	first := fmt.Sprintf(format, formatTime(r.RunAt), formatText(string(r.Status)), strconv.Itoa(r.Attempt))
	return p.printRow(titles, eventRow{first, r.Type, r.Key, r.ID, summarizeJob(r)})
}

// summarizeJob returns the last column of the list. A job that is running or has succeeded keeps the error of an earlier
// attempt, which is older than its progress or result.
func summarizeJob(r *jobs.Record) string {
	switch {
	case r.IsErased:
		return "(erased)"
	case r.IsCancelling:
		return "(asked to stop)"
	case r.Status == jobs.Succeeded:
		return describeResult(r.Result)
	case r.Progress != "" && (r.Status == jobs.Running || r.Status == jobs.Queued):
		return r.Progress
	}
	return wording.Headline(r.Error)
}

// noteUnlisted warns if the queues have more unfinished jobs than rows.
func (a *app) noteUnlisted(ctx context.Context, admin *jobs.Admin, queues []string) {
	const rule = "An appended, scheduled or periodic job is listed only after its first delivery"
	unlisted, err := countUnlisted(ctx, admin, queues)
	if err != nil {
		a.printNote("%s, and the queues cannot be checked for such jobs: %s", rule, err)
	} else if unlisted > 0 {
		a.printNote(`The list may be incomplete, because about %s had no record yet. %s. Until then, find it with "rheo query" or "rheo scheduled".`,
			countOf(unlisted, "job"), rule)
	}
}

// countUnlisted is inexact while jobs come and go, because it reads twice.
func countUnlisted(ctx context.Context, admin *jobs.Admin, names []string) (int, error) {
	queues, err := admin.Queues(ctx, names...)
	unfinished := 0
	for i := range queues {
		unfinished += int(queues[i].Backlog + queues[i].Running + queues[i].Delayed)
	}
	if err != nil || unfinished == 0 {
		return 0, err
	}
	withEvents := jobs.Filter{Streams: names, Statuses: []jobs.Status{jobs.Queued, jobs.Running, jobs.Retrying}}
	listed, err := admin.Count(ctx, withEvents, unfinished)
	return unfinished - sumCounts(listed), err
}

func sumCounts[K comparable](counts map[K]int) (sum int) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// formatJobList returns the command that lists a stream's jobs, even if the stream has the name of a subcommand.
func (a *app) formatJobList(stream string, flags ...string) string {
	if slices.Contains([]string{"show", "retry", "cancel", "periodic"}, stream) {
		return a.formatCommand(slices.Concat([]string{"jobs"}, flags, []string{"--", stream})...)
	}
	return a.formatCommand(slices.Concat([]string{"jobs", quoteWord(stream)}, flags)...)
}
