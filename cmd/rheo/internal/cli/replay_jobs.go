package cli

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// A replay redelivers the event of a job that has succeeded or was cancelled, but the job doesn't run. This file counts
// such jobs, and builds the "rheo jobs retry" command that runs them.
//
// That command can't simply repeat the replay's flags, because they would also select the jobs whose events retention
// has removed, and the failed jobs that succeed thanks to the replay. It therefore lists the IDs. If there are many, it
// uses the flags after all, provided that they select no other job, whatever its status or priority class.

const finishedJobsRule = `A job that has succeeded or was cancelled does not run when its event is delivered again. To run it, use "rheo jobs retry".`

const (
	fewJobIDs  = 10   // up to this many are easier to read than flags
	mostJobIDs = 1000 // far below any system's limit on a command's length
)

// finishedJobs are the jobs that a replay won't run.
type finishedJobs struct {
	ids              map[string]bool
	earliest, latest time.Time // of their RunAt
	command          string
	others           int // the further jobs that the command could select
}

// findFinishedJobs must be called before the replay, which changes the statuses. conditions are the values of --where.
func (a *app) findFinishedJobs(ctx context.Context, group *rheo.Group, filter rheo.Filter, conditions []string) (*finishedJobs, error) {
	searching, bar := a.showSearch(ctx, "looking for jobs")
	defer bar.hide()
	f := &finishedJobs{ids: make(map[string]bool)}
	scope := jobs.Filter{Group: group.Name(), Statuses: []jobs.Status{jobs.Succeeded, jobs.Cancelled}}
	err := visitJobsOfEvents(searching, group.Stream(), filter, scope, f.add)
	if err != nil || len(f.ids) == 0 {
		return f, err
	}
	flags, err := f.chooseFlags(ctx, group, filter, conditions)
	words := []string{"jobs retry", quoteWord(group.Stream().Name()), "--group", quoteWord(group.Name())}
	f.command = a.formatCommand(append(words, flags...)...)
	return f, err
}

func (f *finishedJobs) add(r *jobs.Record) {
	if r.IsErased {
		return
	}
	if len(f.ids) == 0 || r.RunAt.Before(f.earliest) {
		f.earliest = r.RunAt
	}
	if r.RunAt.After(f.latest) {
		f.latest = r.RunAt
	}
	f.ids[r.ID] = true
}

func (f *finishedJobs) chooseFlags(ctx context.Context, group *rheo.Group, filter rheo.Filter, conditions []string) ([]string, error) {
	if len(f.ids) <= fewJobIDs {
		return f.listIDFlags(), nil
	}
	filter, conditions = f.limitToPeriod(filter, conditions)
	others := 0
	scope := jobs.Filter{Filter: filter, Streams: []string{group.Stream().Name()}, Group: group.Name()}
	for r, err := range jobs.NewAdmin(group.Stream().Client()).Query(ctx, scope) {
		if err != nil {
			return nil, err
		}
		if !f.ids[r.ID] && !r.IsErased {
			others++
		}
	}
	if others > 0 && len(f.ids) <= mostJobIDs {
		return f.listIDFlags(), nil
	}
	f.others = others
	return append(formatSelection(&filter, conditions), "--status", string(jobs.Succeeded), "--status", string(jobs.Cancelled)), nil
}

func (f *finishedJobs) listIDFlags() (flags []string) {
	for _, id := range slices.Sorted(maps.Keys(f.ids)) {
		flags = append(flags, "--id", quoteWord(id))
	}
	return flags
}

// limitToPeriod replaces what the filter says about the time and position of events with the period in which the jobs
// were due.
func (f *finishedJobs) limitToPeriod(filter rheo.Filter, conditions []string) (limited rheo.Filter, kept []string) {
	limited = rheo.Filter{IDs: filter.IDs, Keys: filter.Keys, Types: filter.Types, Since: f.earliest, Before: f.latest.Add(time.Microsecond)}
	for i, condition := range filter.Where {
		if !slices.Contains([]string{"timestamp", "partition", "sequence"}, condition.Field) {
			limited.Where = append(limited.Where, condition)
			kept = append(kept, conditions[i])
		}
	}
	return limited, kept
}

func (a *app) noteFinishedJobs(f *finishedJobs) {
	a.printNote("A replay does not run jobs that have succeeded or were cancelled. To run them:\n  %s", f.command)
	if f.others > 0 {
		a.printNote("There are too many to list by ID, so this command can also select %s of the same period.", countOf(f.others, "other job"))
	}
}
