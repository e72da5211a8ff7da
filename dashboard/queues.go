package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/queuehealth"
	"github.com/rheo-go/rheo/jobs"
)

// A queue's page answers "is it keeping up?" for all priorities together, in terms of jobs. The verdict and the problems
// come from package queuehealth, and each problem links to the group that has the full finding.

// readQueues returns the queues with a name, or all if it is empty. Requests share the result, so don't modify it.
func (v *view) readQueues(ctx context.Context, name string) ([]queuehealth.Queue, error) {
	if !v.Progress.HasJobs() && name == "" {
		return nil, v.StoreError
	}
	return share(ctx, v.Dashboard, "queues "+name, func(ctx context.Context, _ []queuehealth.Queue) ([]queuehealth.Queue, error) {
		var names []string
		if name != "" {
			names = []string{name}
		}
		askedAt := time.Now()
		infos, err := v.admin.Queues(ctx, names...)
		if err != nil {
			return nil, err
		}
		return queuehealth.Judge(infos, v.loadStates(ctx, askedAt, queuehealth.ListGroups(infos))), nil
	})
}

// findQueue returns the queue that has a stream as one of its priorities, and the others with the same name. Without a
// group, it returns the first.
func (v *view) findQueue(ctx context.Context, id groupID) (q *queuehealth.Queue, others []queuehealth.Queue, err error) {
	name := id.Stream
	if s := v.Progress.findStream(name); s != nil {
		name = s.queueName()
	}
	queues, err := v.readQueues(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(queues, func(q queuehealth.Queue) bool { return q.Name == name && (id.Group == "" || q.Group == id.Group) })
	if i < 0 {
		return nil, nil, fmt.Errorf("%w: there is no such queue; the page Queues lists them all", rheo.ErrNotFound)
	}
	return &queues[i], slices.Concat(queues[:i], queues[i+1:]), nil
}

// findPriority returns a group's priority, or "" unless the group belongs to a queue that has several.
func (p *progress) findPriority(id groupID) jobs.Priority {
	s := p.findStream(id.Stream)
	switch {
	case !slices.Contains(s.jobGroups(), id.Group):
		return ""
	case s.queueName() != s.Name:
		return jobs.Priority(strings.TrimPrefix(s.Name, jobtable.NameClass(s.queueName(), "")))
	case slices.ContainsFunc(p.listClasses(s.Name), func(class string) bool { return slices.Contains(p.findStream(class).jobGroups(), id.Group) }):
		return jobs.Normal
	}
	return ""
}

type queueRow struct {
	*queuehealth.Queue
	URL string
}

func newQueueRow(q *queuehealth.Queue) queueRow {
	query := url.Values{"name": {q.Name}}
	if q.SharesName {
		query.Set("group", q.Group)
	}
	return queueRow{q, "queue?" + query.Encode()}
}

// listQueueRows puts the queues with problems first, worst first.
func listQueueRows(queues []queuehealth.Queue) (rows []queueRow) {
	for i := range queues {
		rows = append(rows, newQueueRow(&queues[i]))
	}
	slices.SortStableFunc(rows, func(a, b queueRow) int {
		if len(a.Problems) == 0 || len(b.Problems) == 0 {
			return cmp.Compare(len(b.Problems), len(a.Problems))
		}
		return diagnosis.Compare(&a.Problems[0].Finding, &b.Problems[0].Finding)
	})
	return rows
}

func (v *view) listQueueProblems(q *queuehealth.Queue) (problems []problem) {
	row := newQueueRow(q)
	for _, p := range q.Problems {
		problems = append(problems, problem{groupID: groupID{p.Stream, q.Group}, Finding: p.Finding, Queue: &row, Line: v.formatAdvised(p.Command)})
	}
	return problems
}

type queuesPage struct {
	Title  string
	Queues []queueRow
}

func (v *view) loadQueues(ctx context.Context) (any, error) {
	queues, err := v.readQueues(ctx, "")
	return &queuesPage{Title: "Queues", Queues: listQueueRows(queues)}, err
}

type queuePage struct {
	*queuehealth.Queue
	Title     string
	Problems  []problem
	Others    []queueRow // the queues with the same name
	Charts    []*chart
	Cancelled int64 // the jobs that only the charts include
	JobsURL   string
	Actions   []offer
}

func (v *view) loadQueue(ctx context.Context) (any, error) {
	id := groupID{v.Query.Get("name"), v.Query.Get("group")}
	if id.Stream == "" {
		return nil, fmt.Errorf("%w: the link names no queue; the page Queues lists them all", rheo.ErrInvalid)
	}
	q, others, err := v.findQueue(ctx, id)
	if err != nil {
		return nil, err
	}
	search := url.Values{"stream": {q.Name}}
	if q.SharesName {
		search.Set("group", q.Group)
	}
	page := &queuePage{
		Queue: q, Title: q.Label() + " " + q.Summary(), Problems: v.listQueueProblems(q), Others: listQueueRows(others),
		JobsURL: "jobs?" + search.Encode(), Actions: v.offerQueuePause(q),
	}
	var histories [][]point
	for i := range q.Priorities {
		p := &q.Priorities[i]
		histories = append(histories, v.history.pointsOf(&p.Group, p.State.Timeline.Samples))
		page.Cancelled += max(p.State.Cancelled, 0)
	}
	if points := addPoints(histories); len(points) > 1 {
		page.Charts = []*chart{
			newChart("Unfinished jobs", points, countAxis, series{"unfinished", func(p point) float64 { return p.Unfinished }}),
			newChart("Jobs per second", points, rateAxis,
				series{"finished", func(p point) float64 { return p.Finished }}, series{"arriving", func(p point) float64 { return p.Appended }}),
		}
	}
	return page, nil
}

// addPoints adds up histories that were sampled at different times. A count holds until the next point, whereas a rate
// describes the time since the previous one.
func addPoints(histories [][]point) (sums []point) {
	for _, p := range slices.Concat(histories...) {
		sums = append(sums, point{At: p.At})
	}
	slices.SortFunc(sums, func(a, b point) int { return a.At.Compare(b.At) })
	sums = slices.CompactFunc(sums, func(a, b point) bool { return a.At.Equal(b.At) })
	for _, points := range histories {
		for i := range sums {
			sum := &sums[i]
			next, isExact := slices.BinarySearchFunc(points, sum.At, func(p point, at time.Time) int { return p.At.Compare(at) })
			if isExact {
				sum.Unfinished += points[next].Unfinished
			} else if next > 0 {
				sum.Unfinished += points[next-1].Unfinished
			}
			if next < len(points) && (isExact || next > 0) {
				sum.Appended += points[next].Appended
				sum.Finished += points[next].Finished
			}
		}
	}
	return sums
}

// Settings describes a priority's limits and retention.
func (*queuePage) Settings(p *queuehealth.Priority) string {
	text := "No rate limit."
	if rates := describeRates(&p.Group.Config); rates != "" {
		text = rates[1:]
	}
	if p.MaxAge > 0 {
		return text + " Finished jobs are kept for " + formatDuration(p.MaxAge) + "."
	}
	return text + " Finished jobs are kept without a time limit."
}
