package queuehealth

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/wording"
)

// Problem is a finding that one or more priorities have in common, in terms of jobs.
type Problem struct {
	diagnosis.Finding
	Priorities []string `json:"priorities"`
	// Stream belongs to the first of the priorities, whose group has the full finding.
	Stream string `json:"-"`
}

// A rewording replaces the texts of a finding as a whole, because those can quote errors and names. An empty field keeps
// the finding's own text, and a status replaces its command with one that lists such jobs.
type rewording struct{ summary, advice, status string }

const (
	seeFailing = "Fix the cause, and they will be retried. To see them:"
	seeRunning = "If jobs should not take this long, cancel them or restart their process, and give them a timeout. To see them:"
	checkLogs  = "Check the workers' logs for crashes and database errors."
)

var rewordings = map[diagnosis.Cause]rewording{
	diagnosis.BeyondEnd: {"may skip new jobs, because its position is invalid", "Move it to a time before the first job that it has skipped:", ""},
	diagnosis.NoConsumer: {
		"has no workers", "Start its processes. If they are running, check that they use this database, and look in their logs for errors.", "",
	},
	diagnosis.AllFailing:     {"is failing on nearly all jobs", "Fix the cause, then retry any jobs that have failed for good. To see the errors:", "retrying"},
	diagnosis.Blocked:        {"has too many unfinished jobs to start new ones", "Fix the handler, or restart its process. To see them:", "retrying"},
	diagnosis.NotFetching:    {"has workers that are not starting its jobs", checkLogs, ""},
	diagnosis.HandlersStuck:  {"has running jobs that are not finishing", seeRunning, "running"},
	diagnosis.OldEvent:       {"has a job that is taking unusually long", seeRunning, "running"},
	diagnosis.SomeFailing:    {"", "Fix the cause, and the jobs will continue. To see those that have failed:", "retrying"},
	diagnosis.Retrying:       {"has jobs that keep failing", seeFailing, "retrying"},
	diagnosis.KeyBlocked:     {"has failing jobs that hold up later ones", seeFailing, "retrying"},
	diagnosis.Released:       {"keeps snoozing its jobs", "Find out what the handlers are waiting for.", ""},
	diagnosis.ScheduleLate:   {"is not starting its delayed jobs", checkLogs, ""},
	diagnosis.NoProgress:     {"is leaving jobs unfinished", checkLogs, ""},
	diagnosis.DeadLetters:    {"has failed jobs", "Fix the cause, then retry them. To see them:", "failed"},
	diagnosis.FilterConflict: {"has a filter that differs from its program's", "Make the stored filter and the program agree.", ""},
}

func (q *Queue) listProblems() (problems []Problem) {
	var affected [][]*Priority // for each problem
	for i := range q.Priorities {
		p := &q.Priorities[i]
		for _, found := range p.Diagnosis.Current() {
			f := q.reword(p, found)
			at := slices.IndexFunc(problems, func(other Problem) bool {
				return other.Summary == f.Summary && other.Detail == f.Detail && other.Error == f.Error && reflect.DeepEqual(other.Command, f.Command)
			})
			switch {
			case at < 0:
				problems = append(problems, Problem{Finding: f, Stream: p.Group.Stream})
				affected = append(affected, []*Priority{p})
				continue
			case diagnosis.Compare(&f, &problems[at].Finding) < 0:
				problems[at] = Problem{Finding: f, Stream: p.Group.Stream}
			}
			if !slices.Contains(affected[at], p) {
				affected[at] = append(affected[at], p)
			}
		}
	}
	for i := range problems {
		problem := &problems[i]
		problem.Priorities = listNames(affected[i])
		problem.Summary += q.describeScope(affected[i])
		problem.Detail = strings.TrimSpace(q.describeJobs(problem.Cause, affected[i]) + " " + problem.Detail)
	}
	slices.SortStableFunc(problems, func(a, b Problem) int { return diagnosis.Compare(&a.Finding, &b.Finding) })
	return problems
}

func (q *Queue) reword(p *Priority, found diagnosis.Finding) diagnosis.Finding {
	r := rewordings[found.Cause]
	f := found
	f.Summary = cmp.Or(r.summary, found.Summary)
	f.Advice = cmp.Or(r.advice, found.Advice)
	f.Detail = ""
	if f.Error != "" {
		f.Detail = "The error:"
	}
	if found.Command != nil && found.Command.Name == "redrive" { // the jobs are not being retried
		r.status = "failed"
	}
	if r.status != "" {
		f.Command = &diagnosis.Command{Name: "jobs", Args: []string{q.Name}, Flag: "--status", Value: r.status}
	}
	if !strings.HasSuffix(f.Advice, ":") { // the advice introduces no command
		f.Command = nil
	}

	isSlow := f.Cause == diagnosis.Backlog || f.Cause == diagnosis.FallingBehind
	switch {
	case f.Cause == diagnosis.Paused:
		f.Detail = fmt.Sprintf("The reason is %.200q.", p.Group.Paused)
		f.Command = q.Command("resume")
		if len(q.selectPriorities(func(o *Priority) bool { return o.Group.Paused != "" && o.Group.Paused != p.Group.Paused })) > 0 {
			f.Command.Args = []string{jobtable.NameClass(q.Name, string(p.Priority))} // the other pause has its own reason
		}
	case q.isStarved(p) && (isSlow || f.Cause == diagnosis.NotFetching || f.Cause == diagnosis.NoProgress):
		f.Summary = "is short of workers"
		f.Detail = "Jobs of other priorities are using the workers. " + q.DescribeWorkers()
		f.Advice = "Start more processes or raise Concurrency. If these jobs need workers of their own, give them their own queue."
		f.Command = nil
	case isSlow:
		f.Detail = q.DescribeWorkers()
		f.Advice = ""
		f.Command = nil
		if found.Advice != "" && q.areWorkersBusy() { // the diagnosis has no advice if more calls would only fail
			f.Advice = "To finish sooner, start more processes, raise Concurrency, or make the jobs faster."
		}
	}
	return f
}

// areWorkersBusy allows for the workers that are between two jobs.
func (q *Queue) areWorkersBusy() bool { return q.Workers > 0 && 5*q.Running >= 4*int64(q.Workers) }

// isStarved reports whether the jobs of other priorities are using the workers that this one lacks.
func (q *Queue) isStarved(p *Priority) bool {
	isDisplaced := slices.ContainsFunc(p.Group.Processes, func(process rheo.ProcessInfo) bool { return process.IsDisplaced })
	return q.Running > p.Running && (isDisplaced || q.areWorkersBusy())
}

// describeJobs counts the jobs that a problem concerns.
func (q *Queue) describeJobs(cause diagnosis.Cause, priorities []*Priority) string {
	var waiting, failed int64
	var longest, late time.Duration
	for _, p := range priorities {
		waiting += p.Backlog
		failed += p.Failed
		longest = max(longest, q.Wait(p.WaitingSince))
		late = max(late, p.State.Schedule.Late)
	}
	if cause == diagnosis.DeadLetters {
		return wording.CountVerb(failed, "job", "has", "have") + " failed."
	}
	if cause == diagnosis.Retrying || cause == diagnosis.SomeFailing || cause == diagnosis.OldEvent { // not the whole backlog
		return ""
	}
	var sentences []string
	if waiting > 0 {
		since := wording.Duration(max(longest, time.Second))
		sentences = append(sentences, wording.CountVerb(waiting, "job", "is", "are")+" waiting; the longest wait is "+since+".")
	}
	if late >= time.Second && (cause == diagnosis.NoConsumer || cause == diagnosis.ScheduleLate) {
		sentences = append(sentences, "A delayed job has been due for "+wording.Duration(late)+".")
	}
	if o := priorities[0].Diagnosis.Outlook; o != nil && len(priorities) == 1 {
		sentences = append(sentences, inJobTerms.Replace(o.Text))
	}
	return strings.Join(sentences, " ")
}
