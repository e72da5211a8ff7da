package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// "rheo jobs retry" and "rheo jobs cancel" take the same steps: resolve the arguments, make a plan, say what the plan
// has counted, ask, and apply it. Because a plan acts only on the jobs that it has counted, the question can stay open
// for any length of time.

const jobChangeHelp = `The first argument is a stream if the store has one of that name. Every other
argument is a job's ID. If you name one job, the command acts at once. Otherwise
it first says how many jobs match, and asks. If it leaves some of them, it says
why and exits with 1.

` + jobFilterHelp

const jobsRetryHelp = `Runs finished jobs again, starting with attempt 1. Without --status, that
includes the jobs that have succeeded or were cancelled. An erased job cannot
run again, and a cancelled job that is not due yet waits for its time. If
retention has removed a job's event, it is appended again, so other groups get
it again too.

It also ends the wait of a job that is delayed, snoozed, deferred by the circuit
breaker or waiting for its next attempt, if you name it or ask for it with
--status queued or --status retrying. Such a job keeps its attempts. The next
run of a periodic job keeps to its schedule.

A job that was cancelled while it was waiting for a batch waits for it again.
Retrying a member does not repeat a job that has already run after its batch.

` + jobChangeHelp

const jobsCancelHelp = `Cancels unfinished jobs, and asks the handlers of running ones to stop. This
includes appended and scheduled events that "rheo jobs" does not list yet. To
run a cancelled job after all, use "rheo jobs retry".

The next run of a periodic job is left alone, unless you give its ID.

Cancelling a waiting job does not cancel the members of its batch. A cancelled
member counts as finished, so the job that waits for it still runs.

` + jobChangeHelp

// jobAction describes retry or cancel.
type jobAction struct {
	name    string
	plan    func(*jobs.Admin, context.Context, jobs.Filter) (*jobs.Plan, error)
	targets string // the jobs that it applies to
	since   string // what --as-of leaves out: the jobs that have done this since
	// warning and result are format strings that take a count such as "3 jobs".
	warning, result string
	field           string // the JSON field for the number of changed jobs
	// whyNot completes "it was left because …", or returns "" if the action applies to the job.
	whyNot func(*jobs.Record) string
}

func (a *app) newJobsRetryCommand() *cobra.Command {
	cmd := a.newJobChangeCommand("Run finished jobs again, or waiting ones now", &jobAction{
		name: "retry", plan: (*jobs.Admin).PlanRetry, targets: "finished", since: "changed",
		warning: "this runs %s again", result: "queued %s to run again", field: "retried",
		whyNot: func(r *jobs.Record) string {
			switch {
			case r.IsErased:
				return "it was erased"
			case r.Wait != nil && !r.Wait.CanRunNow:
				return "it is still " + string(r.Status) + ". " + strings.TrimSuffix(wording.JoinLines(r.Wait.Text), ".")
			case r.Wait == nil && isUnfinished(r.Status):
				return "it is still " + string(r.Status)
			}
			return ""
		},
	})
	cmd.Long = jobsRetryHelp
	cmd.Example = `  rheo jobs retry exports/0631f2a9c4d7eK3TQ7ZB2MX5RA
  rheo jobs retry exports --status failed --since 1d
  rheo jobs retry exports --status retrying`
	return cmd
}

func (a *app) newJobsCancelCommand() *cobra.Command {
	cmd := a.newJobChangeCommand("Cancel unfinished jobs", &jobAction{
		name: "cancel", plan: (*jobs.Admin).PlanCancel, targets: "unfinished", since: "been added",
		warning: "this cancels %s", result: "cancelled %s", field: "cancelled",
		whyNot: func(r *jobs.Record) string {
			switch {
			case r.Status == jobs.Cancelled:
				return "it has already been cancelled"
			case !isUnfinished(r.Status):
				return "it has already " + string(r.Status)
			}
			return ""
		},
	})
	cmd.Long = jobsCancelHelp
	cmd.Example = `  rheo jobs cancel exports/0631f2a9c4d7eK3TQ7ZB2MX5RA
  rheo jobs cancel exports --where 'metadata.tenant = acme'`
	return cmd
}

// jobChange is one run of retry or cancel.
type jobChange struct {
	*jobAction
	app       *app
	filter    jobs.Filter
	hasFlags  bool // some flag selects jobs
	confirmed bool
	conn      *connection
	admin     *jobs.Admin
}

func (a *app) newJobChangeCommand(short string, action *jobAction) *cobra.Command {
	j := &jobChange{jobAction: action, app: a}
	var cmd *cobra.Command
	cmd = a.newCommand(action.name+" [STREAM] [ID...] [flags]", short, cobra.ArbitraryArgs, func(ctx context.Context, args []string) error {
		j.hasFlags = hasJobFilter(cmd)
		switch {
		case slices.Contains(args, ""):
			return usagef("an argument is empty, so nothing has changed; is a shell variable not set?")
		case len(args) == 0 && !j.hasFlags:
			return usagef("say which jobs, for example with an ID, a stream or --key; to list the jobs of a stream called %s:\n  %s",
				action.name, a.formatJobList(action.name))
		}
		return a.withStore(ctx, func(c *connection) error {
			j.conn = c
			j.admin = jobs.NewAdmin(c.Client)
			return j.run(ctx, args)
		})
	})
	a.addJobFilter(cmd, &j.filter)
	cmd.Flags().Var(newNonZeroTimeFlag(&j.filter.AsOf), "as-of", "leave out the jobs that have "+action.since+" since this time")
	addConfirm(cmd, &j.confirmed)
	return a.refuseEmptyFlags(cmd)
}

func (j *jobChange) run(ctx context.Context, args []string) error {
	ids, err := j.takeStream(ctx, args)
	if err != nil {
		return err
	}
	queues, err := findQueues(ctx, j.conn, &j.filter)
	if err != nil {
		return err
	}
	streams := listQueueStreams(queues)
	if err := refuseUnknownJobPaths(ctx, j.conn, streams, j.filter.Where); err != nil {
		return err
	}
	named, err := j.findNamed(ctx, streams, ids)
	if err != nil {
		return err
	}
	filter := j.filter
	if len(named) > 0 && len(filter.Statuses) == 0 { // a retry takes a waiting job only if it is asked for its status
		filter.Statuses = jobStatuses
	}
	searching, bar := j.app.showSearch(ctx, "looking for jobs")
	plan, err := j.plan(j.admin, searching, filter)
	bar.hide()
	if err != nil {
		return err
	}
	if j.name == "retry" {
		j.wordRetry(plan)
		j.notePeriodic(ctx, named)
	} else {
		j.noteCancelledBatch(ctx, plan, named)
	}
	isOneJob := len(j.filter.IDs) == 1 && plan.Count == 1
	switch {
	case plan.Count == 0 && len(named) > 0:
		return withAdvice(errors.New("nothing has changed"), "%s", strings.Join(j.explainNamed(named, true), "\n"))
	case plan.Count == 0:
		j.app.printNote("No %s job matches.", j.targets)
		j.app.explainNoJobs(ctx, j.admin, j.filter)
	case !isOneJob:
		if err := j.confirmPlan(ctx, plan, j.describeScope(named)); err != nil {
			return err
		}
	}
	return j.applyPlan(ctx, plan, j.explainNamed(named, false))
}

func countPostponed(plan *jobs.Plan) int {
	return plan.ByStatus[jobs.Queued] + plan.ByStatus[jobs.Retrying]
}

// wordRetry adapts the texts of a retry if it concerns jobs that are waiting for a time.
func (j *jobChange) wordRetry(plan *jobs.Plan) {
	if slices.Contains(j.filter.Statuses, jobs.Queued) || slices.Contains(j.filter.Statuses, jobs.Retrying) {
		j.targets = "finished or postponed"
	}
	switch postponed := countPostponed(plan); postponed {
	case 0:
	case plan.Count:
		j.targets = "postponed"
		j.warning = "this makes %s due now"
		j.result = "made %s due now"
	default:
		j.targets = "finished or postponed"
		j.warning = "this retries %s: the finished ones run again, and the others become due now"
		j.result = "retried %s"
	}
}

func (j *jobChange) notePeriodic(ctx context.Context, named []jobs.Record) {
	for i := range named {
		r := &named[i]
		if r.Wait == nil || r.Wait.Cause != jobs.WaitPeriodic {
			continue
		}
		all, _ := jobs.NewAdmin(j.conn.Client).Periodic(ctx, r.Stream) // advice is not worth failing for
		at := slices.IndexFunc(all, func(p jobs.Periodic) bool { return p.Next.ID == r.ID })
		if at < 0 {
			continue
		}
		flags := []string{"--run", quoteWord(all[at].Name)}
		if r.Key != "" {
			flags = append(flags, "--key", quoteWord(r.Key))
		}
		j.app.suggest("to add a run by hand", "jobs periodic", []string{all[at].Queue}, flags...)
	}
}

// describeScope names the queues in which the plan has looked for jobs.
func (j *jobChange) describeScope(named []jobs.Record) string {
	switch {
	case len(j.filter.Streams) == 0:
		return "all queues"
	case len(named) == 0:
		return nameQueues(j.filter.Streams)
	}
	var own []string
	for i := range named {
		own = append(own, named[i].Stream)
	}
	slices.Sort(own)
	return nameQueues(slices.Compact(own))
}

func nameQueues(names []string) string {
	if len(names) == 1 {
		return "queue " + names[0]
	}
	return "queues " + joinWithAnd(names)
}

// takeStream moves the first argument into the filter if it is a stream, and returns the others. A slash can't tell a
// stream from a job's ID, because the name of a stream may contain one too.
func (j *jobChange) takeStream(ctx context.Context, args []string) (ids []string, err error) {
	if len(args) == 0 {
		return nil, nil
	}
	streams, err := j.conn.Streams(ctx)
	if err != nil {
		return nil, err
	}
	name := args[0]
	hasSlash := strings.Contains(name, "/")
	stream := resolveJobStream(streams, name)
	if hasSlash && !slices.ContainsFunc(streams, func(s rheo.StreamInfo) bool { return s.Name == stream }) {
		return args, nil
	}
	j.filter.Streams = args[:1]
	if !hasSlash || j.hasFlags {
		return args[1:], nil
	}
	// Somebody who means the job must not act on the whole stream instead.
	r, err := j.admin.Get(ctx, name)
	if errors.Is(err, rheo.ErrNotFound) {
		return args[1:], nil
	}
	if err != nil {
		return nil, err
	}
	return nil, usagef("%q is both a stream and a job, so nothing has changed; for the stream, add a flag such as --group, and for the job:\n  %s",
		name, j.app.formatJobChange(j.name, &r))
}

// findNamed returns the jobs that the arguments and --id name, and adds the arguments to the filter. An ID that matches
// nothing is probably a typo, so it fails the command before anything changes.
func (j *jobChange) findNamed(ctx context.Context, streams, ids []string) (named []jobs.Record, err error) {
	if len(ids) > 0 && len(j.filter.IDs) > 0 {
		return nil, usagef("give the IDs either as arguments or with --id")
	}
	for _, id := range j.filter.IDs {
		found, err := j.findByID(ctx, streams, id)
		if err != nil {
			return nil, err
		}
		named = append(named, found...)
	}
	for _, id := range ids {
		r, err := j.admin.Get(ctx, id)
		if errors.Is(err, rheo.ErrNotFound) && len(j.filter.Streams) == 0 {
			return nil, fmt.Errorf("there is no stream or job %q; nothing has changed", id)
		}
		if errors.Is(err, rheo.ErrNotFound) || err == nil && !slices.Contains(streams, r.Stream) {
			return nil, missingJobError(id)
		}
		if err != nil {
			return nil, err
		}
		named = append(named, r)
	}
	if len(ids) > 0 {
		j.selectOnly(named)
	}
	return named, nil
}

// findByID returns the jobs that --id selects, which can be several because it also matches the IDs of events.
func (j *jobChange) findByID(ctx context.Context, streams []string, id string) ([]jobs.Record, error) {
	found, err := rheo.Collect(j.admin.Query(ctx, jobs.Filter{Filter: rheo.Filter{IDs: []string{id}}, Streams: streams, Group: j.filter.Group}))
	for i := range found {
		if j.name == "retry" && isUnfinished(found[i].Status) && err == nil { // only Get says why a job waits
			found[i], err = j.admin.Get(ctx, found[i].ID)
		}
	}
	if err != nil || len(found) > 0 {
		return found, err
	}
	for _, stream := range streams { // only Get finds a job that has no row yet
		// The ID of a periodic job starts with the name of its queue, even if it is in a priority class.
		for _, prefix := range slices.Compact([]string{stream, findQueueOf(ctx, j.conn.Stream(stream))}) {
			r, err := j.admin.Get(ctx, prefix+"/"+strings.TrimPrefix(id, prefix+"/"))
			if errors.Is(err, rheo.ErrNotFound) || err == nil && !slices.Contains(streams, r.Stream) {
				continue
			}
			return []jobs.Record{r}, err
		}
	}
	return nil, missingJobError(id)
}

func missingJobError(id string) error {
	return fmt.Errorf("there is no such job with the ID %q; nothing has changed", id)
}

// selectOnly narrows the filter to the jobs. Their IDs alone could also match events of other queues.
func (j *jobChange) selectOnly(records []jobs.Record) {
	streams := make(map[string]bool)
	groups := make(map[string]bool)
	for i := range records {
		j.filter.IDs = append(j.filter.IDs, records[i].ID)
		streams[records[i].Stream] = true
		groups[records[i].Group] = true
	}
	j.filter.Streams = slices.Sorted(maps.Keys(streams))
	if len(groups) == 1 && j.filter.Group == "" {
		j.filter.Group = records[0].Group
	}
}

// explainNamed returns a sentence for each of the named jobs that the action doesn't apply to. If the plan is empty,
// the others can only have been excluded by a flag.
func (j *jobChange) explainNamed(named []jobs.Record, isPlanEmpty bool) (sentences []string) {
	for i := range named {
		why := j.whyNot(&named[i])
		if why == "" && isPlanEmpty {
			why = "it does not match the other flags, or has just changed"
		}
		if why != "" {
			sentences = append(sentences, fmt.Sprintf("The job %q was left because %s.", named[i].ID, why))
		}
	}
	return sentences
}

func (j *jobChange) confirmPlan(ctx context.Context, plan *jobs.Plan, where string) error {
	var counts []string
	for _, status := range jobStatuses {
		if n := plan.ByStatus[status]; n > 0 {
			counts = append(counts, formatNumber(n)+" "+string(status))
		}
	}
	j.app.printNote("Found %s in %s: %s.", countOf(plan.Count, j.targets+" job"), where, strings.Join(counts, ", "))
	if j.confirmed {
		return nil
	}
	return j.app.confirm(ctx, fmt.Sprintf(j.warning, countOf(plan.Count, "job")))
}

// applyPlan prints the result, and then fails if any jobs were left. left has the sentences about those that aren't in
// the plan.
func (j *jobChange) applyPlan(ctx context.Context, plan *jobs.Plan, left []string) error {
	bar := j.app.showProgress(j.name, 0, nil)
	outcome, err := plan.Apply(ctx)
	bar.stop()
	if err != nil && outcome.Changed > 0 {
		return fmt.Errorf("stopped after %s: %w", countOf(outcome.Changed, "job"), err)
	}
	if err != nil {
		return err
	}
	leftCount := len(left) + sumCounts(outcome.Skipped)
	for _, reason := range slices.Sorted(maps.Keys(outcome.Skipped)) {
		left = append(left, fmt.Sprintf("Jobs left because %s: %s", reason, formatNumber(outcome.Skipped[reason])))
	}
	selected := make(map[jobs.Status]int) // not null if the plan is empty
	maps.Copy(selected, plan.ByStatus)
	result := map[string]any{j.field: outcome.Changed, "selected": selected, "left": leftCount}
	if err := j.app.printResult(result, j.result, countOf(outcome.Changed, "job")); err != nil {
		return err
	}
	if plan.ByStatus[jobs.Running] > 0 && outcome.Changed > 0 {
		j.app.printNote("A running job keeps that status until its handler has returned.")
	}
	mayWaitAgain := plan.ByStatus[jobs.Cancelled]+plan.ByStatus[jobs.Failed] > 0 && outcome.Changed > 0
	if mayWaitAgain && j.hasWaitingJobs(ctx, j.filter) {
		j.app.printNote("A job that has the status waiting runs once its batch has finished.")
	}
	for _, obstacle := range outcome.Obstacles {
		j.app.printNote("A job that is due may still wait, because %s.", strings.TrimSuffix(wording.JoinLines(obstacle), "."))
	}
	if j.name == "retry" && outcome.Changed > 0 && countPostponed(plan) < plan.Count {
		filter := j.filter
		filter.AsOf = time.Time{} // the jobs have just changed
		j.app.noteJobPauses(ctx, j.conn, filter)
	}
	if leftCount > 0 {
		return withAdvice(fmt.Errorf("left %s unchanged", countOf(leftCount, "job")), "%s", strings.Join(left, "\n"))
	}
	return nil
}

// noteCancelledBatch explains what cancelling a part of a batch means, if the plan may have one. The plan doesn't say
// which of its jobs are members, so unless the user has named them, it is enough that any job is waiting.
func (j *jobChange) noteCancelledBatch(ctx context.Context, plan *jobs.Plan, named []jobs.Record) {
	waiting := plan.ByStatus[jobs.Waiting]
	if waiting > 0 {
		j.app.printNote("Cancelling a waiting job does not cancel the members of its batch.")
	}
	others := plan.ByStatus[jobs.Queued] + plan.ByStatus[jobs.Running] + plan.ByStatus[jobs.Retrying]
	mayHaveMembers := len(named) == 0 || slices.ContainsFunc(named, func(r jobs.Record) bool { return r.BatchID != "" })
	if others > 0 && mayHaveMembers && j.hasWaitingJobs(ctx, jobs.Filter{}) {
		j.app.printNote("A cancelled member of a batch counts as finished, so the job that waits for it still runs, unless you cancel that too.")
	}
}

// hasWaitingJobs ignores the filter's statuses. It returns false on error, because it only decides whether to add a note.
func (j *jobChange) hasWaitingJobs(ctx context.Context, filter jobs.Filter) bool {
	filter.Statuses = []jobs.Status{jobs.Waiting}
	counts, _ := j.admin.Count(ctx, filter, 1)
	return counts[jobs.Waiting] > 0
}

// formatJobChange returns the command that retries or cancels one job, whatever the names of the store's streams.
func (a *app) formatJobChange(name string, r *jobs.Record) string {
	return a.formatCommand("jobs "+name, quoteWord(r.Stream), "--group", quoteWord(r.Group), "--id", quoteWord(r.ID))
}
