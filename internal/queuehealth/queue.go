// Package queuehealth judges a job queue by the diagnoses of its priorities, for the rheo command and the dashboard. It
// has no rules of its own for what is wrong: it adds up the priorities, and says in terms of jobs what package diagnosis has found.
package queuehealth

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

// Queue is a queue with its diagnosis. It is also the output of rheo queues --json.
type Queue struct {
	jobs.QueueInfo
	Group string `json:"group"`
	// Verdict is that of the worst priority, which VerdictText names.
	Verdict     diagnosis.Severity `json:"verdict,omitempty"`
	VerdictText string             `json:"verdict_text"`
	KeepsUp     bool               `json:"keeps_up"`
	// Rate is the number of jobs that finish per second.
	Rate       float64    `json:"rate"`
	Workers    int        `json:"workers"`
	Problems   []Problem  `json:"problems,omitempty"` // the most severe first
	Priorities []Priority `json:"priorities"`

	SharesName bool               `json:"-"` // another group has jobs in the same stream
	Processes  []rheo.ProcessInfo `json:"-"`
	CountedAt  time.Time          `json:"-"`
}

// Priority is one of a queue's priorities with its diagnosis.
type Priority struct {
	jobs.PriorityInfo
	Rate      float64          `json:"rate"`
	Diagnosis diagnosis.Report `json:"diagnosis"`
	State     diagnosis.State  `json:"-"`
}

// ListGroups returns the groups whose states [Judge] needs.
func ListGroups(infos []jobs.QueueInfo) (groups []rheo.GroupInfo) {
	for i := range infos {
		for j := range infos[i].Priorities {
			groups = append(groups, infos[i].Priorities[j].Group)
		}
	}
	return groups
}

// Judge diagnoses the result of [jobs.Admin.Queues]. The states must be in the order of [ListGroups].
func Judge(infos []jobs.QueueInfo, states []diagnosis.State) []Queue {
	names := make(map[string]int)
	for i := range infos {
		names[infos[i].Name]++
	}
	queues := make([]Queue, len(infos))
	for i := range infos {
		q := &queues[i]
		*q = Queue{QueueInfo: infos[i], Group: states[0].Group.Name, KeepsUp: true, SharesName: names[infos[i].Name] > 1, CountedAt: states[0].Now}
		for j := range infos[i].Priorities {
			q.addPriority(Priority{PriorityInfo: infos[i].Priorities[j], State: states[j]})
		}
		states = states[len(q.Priorities):]
		q.Problems = q.listProblems()
		q.Verdict, q.VerdictText = q.chooseVerdict()
	}
	return queues
}

func (q *Queue) addPriority(p Priority) {
	p.LeaveOutCancelled(&p.State)
	p.Diagnosis = diagnosis.Diagnose(&p.State)
	p.Rate = measureRate(&p.State)
	q.Priorities = append(q.Priorities, p)
	q.Rate += p.Rate
	q.KeepsUp = q.KeepsUp && p.Diagnosis.KeepsUp

	workers := 0
	for i := range p.Group.Processes {
		workers += p.Group.Processes[i].Concurrency
	}
	if workers > q.Workers { // a process reports the same workers for each priority
		q.Workers = workers
		q.Processes = p.Group.Processes
	}
}

// LeaveOutCancelled keeps the priority's cancelled jobs out of the diagnosis of its group.
func (p *Priority) LeaveOutCancelled(s *diagnosis.State) {
	s.Cancelled = p.Group.Unfinished - p.Running - p.Backlog
	if s.Cancelled > 0 && p.Backlog > 0 {
		s.Group.OldestUnfinished = p.WaitingSince
	}
}

// measureRate falls back on the heartbeats, because a single reading has no trend for a group without a backlog.
func measureRate(s *diagnosis.State) (rate float64) {
	if s.Trend.Span > 0 {
		return float64(s.Trend.Finished) / s.Trend.Span.Seconds()
	}
	for i := range s.Group.Processes {
		if a := s.Group.Processes[i].Activity; a != nil && a.Span > 0 {
			rate += float64(a.Succeeded) / a.Span.Seconds()
		}
	}
	return rate
}

// inJobTerms is only for the texts of a verdict and an outlook, which never quote a name or an error.
var inJobTerms = strings.NewReplacer("events are becoming dead letters", "jobs are failing", "events", "jobs", "group", "queue")

func (q *Queue) chooseVerdict() (diagnosis.Severity, string) {
	for _, severity := range []diagnosis.Severity{diagnosis.Critical, diagnosis.Warning} {
		worst := q.selectPriorities(func(p *Priority) bool { return p.Diagnosis.Verdict == severity })
		if len(worst) == 0 {
			continue
		}
		text := worst[0].Diagnosis.VerdictText
		worst = slices.DeleteFunc(worst, func(p *Priority) bool { return p.Diagnosis.VerdictText != text })
		return severity, strings.TrimSuffix(inJobTerms.Replace(text), ".") + q.describeScope(worst) + "."
	}
	isHeldUp := func(f diagnosis.Finding) bool { return f.Cause != diagnosis.DeadLetters && f.Cause != diagnosis.Missed }
	behind := q.selectPriorities(func(p *Priority) bool { return p.Backlog > 0 && slices.ContainsFunc(p.Diagnosis.Findings, isHeldUp) })
	switch {
	case q.Paused != "":
		return "", "The queue is paused, so no job will start."
	case len(behind) > 0:
		return "", "The queue is behind" + q.describeScope(behind) + "."
	case q.Backlog == 0:
		return "", "No job is waiting."
	case q.KeepsUp:
		return "", "Jobs are starting on time."
	}
	return "", "No job is overdue yet."
}

func (q *Queue) selectPriorities(isSelected func(*Priority) bool) (selected []*Priority) {
	for i := range q.Priorities {
		if isSelected(&q.Priorities[i]) {
			selected = append(selected, &q.Priorities[i])
		}
	}
	return selected
}

// describeScope returns a text such as " at high and low priority", or "" for all of the queue's priorities.
func (q *Queue) describeScope(priorities []*Priority) string {
	if len(priorities) == len(q.Priorities) {
		return ""
	}
	return " at " + strings.Join(listNames(priorities), " and ") + " priority"
}

func listNames(priorities []*Priority) (names []string) {
	for _, p := range priorities {
		names = append(names, string(p.Priority))
	}
	return names
}

// Label returns the queue's name, with the group if that is needed to tell two queues apart.
func (q *Queue) Label() string {
	if q.SharesName {
		return q.Name + " (" + q.Group + ")"
	}
	return q.Name
}

// Command returns the command to "pause" or "resume" the queue.
func (q *Queue) Command(action string) *diagnosis.Command {
	c := &diagnosis.Command{Name: "queues " + action, Args: []string{q.Name}}
	if q.SharesName {
		c.Flag = "--group"
		c.Value = q.Group
	}
	return c
}

// Summary returns a phrase to display after the queue's name.
func (q *Queue) Summary() string {
	switch {
	case len(q.Problems) > 0:
		return q.Problems[0].Summary
	case q.KeepsUp:
		return "is keeping up"
	}
	return "has " + wording.Count(q.Backlog, "job") + " waiting"
}

// ListPaused returns the names of the paused priorities.
func (q *Queue) ListPaused() []string {
	return listNames(q.selectPriorities(func(p *Priority) bool { return p.Group.Paused != "" }))
}

// Wait returns how long a job that fell due at the given time had waited when the queue was counted, or 0 for the zero time.
func (q *Queue) Wait(since time.Time) time.Duration {
	return max(0, q.CountedAt.Sub(cmp.Or(since, q.CountedAt)))
}

// DescribeWorkers says in a sentence how busy the workers are.
func (q *Queue) DescribeWorkers() string {
	switch {
	case q.Workers == 0 && q.Running > 0:
		return wording.CountVerb(q.Running, "job", "is", "are") + " running, but no process has reported its workers."
	case q.Workers == 0:
		return "No process has reported any workers."
	}
	verb := " are busy"
	if q.Running == 1 || q.Workers == 1 {
		verb = " is busy"
	}
	text := wording.Number(min(q.Running, int64(q.Workers))) + " of " + wording.Count(q.Workers, "worker") + verb
	if len(q.Priorities) == 1 || q.Running == 0 {
		return text + "."
	}
	var shares []string
	for _, p := range q.selectPriorities(func(p *Priority) bool { return p.Running > 0 }) {
		shares = append(shares, wording.Number(p.Running)+" at "+string(p.Priority)+" priority")
	}
	return text + ": " + strings.Join(shares, ", ") + "."
}
