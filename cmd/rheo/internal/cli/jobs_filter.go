package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This file has the flags that select jobs, and finds the queues that they refer to.

const jobFilterHelp = `A job must match all flags. You can repeat --id, --key, --type and --status to
match any of several values, and --where to require several conditions. "rheo
query --help" explains the conditions, in which payload means the arguments.
--id, --key and --batch use an index, whereas --type and --where read the jobs
that the other flags have selected.

STATUS is waiting, queued, running, retrying, succeeded, failed or cancelled. A
waiting job starts when all members of its batch have finished.

A queue's name, such as mail, selects the jobs of all its priorities. For one
priority, write mail:high, mail:normal or mail:low.`

var (
	unfinishedStatuses = []jobs.Status{jobs.Waiting, jobs.Queued, jobs.Running, jobs.Retrying}
	jobStatuses        = slices.Concat(unfinishedStatuses, []jobs.Status{jobs.Succeeded, jobs.Failed, jobs.Cancelled})
)

func isUnfinished(status jobs.Status) bool { return slices.Contains(unfinishedStatuses, status) }

// addJobFilter adds the flags that select jobs, and completes the names of queues.
func (a *app) addJobFilter(cmd *cobra.Command, f *jobs.Filter) {
	var statuses []string
	for _, status := range jobStatuses {
		statuses = append(statuses, string(status))
	}
	addStatus := func(text string) error {
		var status string
		if err := (choiceFlag{&status, statuses}).Set(text); err != nil {
			return err
		}
		f.Statuses = append(f.Statuses, jobs.Status(status))
		return nil
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.IDs, "id", nil, "jobs with this `ID`, or whose event has it")
	flags.StringArrayVar(&f.Keys, "key", nil, "jobs with this `KEY`")
	flags.StringArrayVar(&f.Types, "type", nil, "jobs of this `TYPE`")
	flags.Var(textFlag{"STATUS", addStatus}, "status", "jobs with this status")
	flags.StringVar(&f.BatchID, "batch", "", "members of the batch whose last job has this `ID`")
	flags.StringVar(&f.Group, "group", "", "jobs that this `GROUP` runs")
	due := &period{since: &f.Since, before: &f.Before, refusesZero: true}
	flags.Var(due.sinceFlag(), "since", "jobs first due since this time: 2018-02-01, or 7d")
	flags.Var(due.beforeFlag(), "before", "jobs first due before this time")
	flags.Var(whereFlag{&f.Where}, "where", "jobs that meet this condition")

	_ = cmd.RegisterFlagCompletionFunc("status", cobra.FixedCompletions(statuses, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("group", func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.completeQueues(cmd, args, listQueueGroups)
	})
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.completeQueues(cmd, nil, listQueueStreams)
	}
}

func (a *app) completeQueues(cmd *cobra.Command, streams []string, list func([]queue) []string) ([]string, cobra.ShellCompDirective) {
	return a.completeFromStore(cmd, func(ctx context.Context, c *connection) []string {
		queues, _ := findQueues(ctx, c, &jobs.Filter{Streams: streams})
		return list(queues)
	})
}

func hasJobFilter(cmd *cobra.Command) bool {
	return hasFilter(cmd) || cmd.Flags().Changed("status") || cmd.Flags().Changed("group") || cmd.Flags().Changed("batch")
}

// A queue is a group that runs the jobs of its stream.
type queue struct {
	stream, group string
	// classes has the streams of the queue's priority classes, each of which has a group of the same name.
	classes []string
}

func (q *queue) listStreams() []string { return append([]string{q.stream}, q.classes...) }

// listQueueStreams returns the streams of the queues and their classes, sorted.
func listQueueStreams(queues []queue) (streams []string) {
	for _, q := range queues {
		streams = append(streams, q.listStreams()...)
	}
	slices.Sort(streams)
	return slices.Compact(streams)
}

func listQueueGroups(queues []queue) (groups []string) {
	for _, q := range queues {
		groups = append(groups, q.group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

var errNoJobs = errors.New("this store has no jobs")

const noJobsAdvice = `Jobs need PostgreSQL, MySQL or SQLite, and a program that calls jobs.Open or jobs.New. ` +
	`If an older version of Rheo created the job table, run "rheo migrate".`

// findQueues returns the queues that have the filter's streams and group, and fails if there is none. A priority class
// counts as a queue only if the filter selects it without the queue's own stream. The errors don't wrap
// [rheo.ErrNotFound], because withStore would advise the user to create the stream.
func findQueues(ctx context.Context, c *connection, filter *jobs.Filter) ([]queue, error) {
	streams, err := c.Streams(ctx)
	if err != nil {
		return nil, err
	}
	var named []string
	for _, name := range filter.Streams {
		name = resolveJobStream(streams, name)
		if err := checkHasJobs(streams, name); err != nil {
			return nil, err
		}
		named = append(named, name)
	}
	var queues []queue
	var otherGroups []string
	for i := range streams { // sorted by name, so a queue's stream precedes its classes
		s := &streams[i]
		if len(filter.Streams) > 0 && !slices.Contains(named, s.Name) && !slices.Contains(filter.Streams, queueOf(s)) {
			continue
		}
		for _, table := range s.JobTables {
			if filter.Group == "" || filter.Group == table.Group {
				queues = addQueue(queues, s, table)
			} else if !slices.Contains(otherGroups, quoteWord(table.Group)) {
				otherGroups = append(otherGroups, quoteWord(table.Group))
			}
		}
	}
	switch {
	case len(queues) > 0:
		return queues, nil
	case len(otherGroups) > 0:
		return nil, fmt.Errorf("no group %q runs these jobs%s", filter.Group, listNames(otherGroups))
	}
	return nil, withAdvice(errNoJobs, noJobsAdvice)
}

// resolveJobStream returns the queue's own stream for a name such as mail:normal, as [jobs.Filter] does, and otherwise the name.
func resolveJobStream(streams []rheo.StreamInfo, name string) string {
	own := strings.TrimSuffix(name, ":"+string(jobs.Normal))
	isTaken := slices.ContainsFunc(streams, func(s rheo.StreamInfo) bool { return s.Name == name })
	if !isTaken && slices.ContainsFunc(streams, func(s rheo.StreamInfo) bool { return s.Name == own && queueOf(&s) == own }) {
		return own
	}
	return name
}

// addQueue adds a priority class to its queue if the list has that queue, and otherwise appends a new one.
func addQueue(queues []queue, stream *rheo.StreamInfo, table rheo.JobTable) []queue {
	i := slices.IndexFunc(queues, func(q queue) bool { return q.stream == table.ClassOf && q.group == table.Group })
	if i < 0 {
		return append(queues, queue{stream: stream.Name, group: table.Group})
	}
	queues[i].classes = append(queues[i].classes, stream.Name)
	return queues
}

func checkHasJobs(streams []rheo.StreamInfo, name string) error {
	exists := false
	var withJobs []string
	for i := range streams {
		exists = exists || streams[i].Name == name
		if len(streams[i].JobTables) > 0 {
			withJobs = append(withJobs, streams[i].Name)
		}
	}
	if slices.Contains(withJobs, name) {
		return nil
	}
	if exists {
		return withAdvice(fmt.Errorf("stream %q has no jobs", name), noJobsAdvice)
	}
	if nearest, ok := findNearest(name, withJobs); ok {
		return fmt.Errorf("there is no stream %q; did you mean %s?", name, quoteWord(nearest))
	}
	return withAdvice(fmt.Errorf("there is no stream %q", name),
		`Without a stream, "rheo jobs" lists the jobs of all streams. For one job, use "rheo jobs show".`)
}

// refuseUnknownJobPaths is like refuseUnknownPaths for streams with jobs, where a path may occur only in rows whose
// events are gone, or only in events that have no row yet.
func refuseUnknownJobPaths(ctx context.Context, c *connection, streams []string, conditions []rheo.Condition) error {
	for _, condition := range conditions {
		if condition.Op != "!=" || !strings.HasPrefix(condition.Field, "payload.") {
			continue
		}
		isKnown, err := hasJobPath(ctx, c, streams, condition.Field)
		if err != nil {
			return err
		}
		if !isKnown {
			return fmt.Errorf("no job has %s, so the condition would select them all; nothing has changed", condition.Field)
		}
	}
	return nil
}

func hasJobPath(ctx context.Context, c *connection, streams []string, field string) (bool, error) {
	hasPath := rheo.Filter{Where: []rheo.Condition{{Field: field, Op: "exists"}}}
	var rowsErr error
	for _, rowsErr = range jobs.NewAdmin(c.Client).Query(ctx, jobs.Filter{Filter: hasPath, Streams: streams, OmitResults: true}) {
		if rowsErr == nil {
			return true, nil
		}
	}
	for _, stream := range streams {
		for _, err := range findStored(ctx, c.Stream(stream), hasPath, 1) {
			return err == nil, err
		}
		for _, err := range c.Stream(stream).Scheduled(ctx, hasPath) {
			return err == nil, err
		}
	}
	return false, rowsErr
}
