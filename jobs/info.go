package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// QueueInfo describes a queue.
type QueueInfo struct {
	Name string `json:"name"`
	// Counts covers all priorities.
	Counts
	// Paused is the reason that was given to [Table.Pause], and PausedUntil is when the pause ends, if ever. Both are empty
	// unless every priority is paused.
	Paused      string    `json:"paused,omitempty"`
	PausedUntil time.Time `json:"paused_until,omitzero"`
	// Priorities has those that the queue uses, the most urgent first.
	Priorities []PriorityInfo `json:"priorities"`
}

// PriorityInfo describes the jobs of one priority.
type PriorityInfo struct {
	Priority Priority `json:"priority"`
	Counts
	// MaxAge is how long finished jobs are kept, or 0 if there is no limit.
	MaxAge time.Duration `json:"max_age,omitempty"`
	// Group has the priority's settings, its pause and its workers. Package diagnosis can tell from it whether the
	// workers keep up. Unlike Counts, it includes the cancelled jobs that no worker has skipped yet.
	Group rheo.GroupInfo `json:"group"`
}

// Counts says how much work there is. It includes appended and periodic jobs, and leaves out cancelled ones.
// An erased job can count until a worker has passed it.
type Counts struct {
	// Backlog is the number of jobs that have fallen due and are neither running nor finished. That includes those that
	// are waiting for a retry or are snoozed.
	Backlog int64 `json:"backlog"`
	// WaitingSince is when the oldest of them fell due, or zero if there is none.
	WaitingSince time.Time `json:"waiting_since,omitzero"`
	Running      int64     `json:"running"`
	// Delayed is the number of jobs that aren't due yet, including the next run of each periodic job. While no worker is
	// running, such jobs stay in this count after they have fallen due.
	Delayed int64 `json:"delayed"`
	// Failed is the number of jobs whose last attempt has failed, and that nobody has retried or discarded.
	Failed int64 `json:"failed"`
}

func (c *Counts) add(other Counts) {
	c.Backlog += other.Backlog
	c.Running += other.Running
	c.Delayed += other.Delayed
	c.Failed += other.Failed
	if c.WaitingSince.IsZero() || !other.WaitingSince.IsZero() && other.WaitingSince.Before(c.WaitingSince) {
		c.WaitingSince = other.WaitingSince
	}
}

// Info describes the queue, with all its priorities.
func (t *Table[X]) Info(ctx context.Context) (QueueInfo, error) {
	action := "describe the queue " + t.own.stream.Name()
	sources, err := t.queue.listSources(ctx)
	if err != nil {
		return QueueInfo{}, wrapError(action, err)
	}
	queues, err := describeQueues(ctx, t.own.stream.Client(), sources)
	if err != nil {
		return QueueInfo{}, wrapError(action, err)
	}
	if len(queues) == 0 {
		return QueueInfo{}, wrapError(action, fmt.Errorf("%w: it has been deleted", rheo.ErrNotFound))
	}
	return queues[0], nil
}

// Queues describes the named queues, or all if there are no names, sorted by name. It takes a few round trips for any number
// of them. If a stream has jobs in several groups, each is a queue with the stream's name. For a name such as
// "mail:low", the result is the queue mail with only that priority.
func (a *Admin) Queues(ctx context.Context, names ...string) ([]QueueInfo, error) {
	const action = "describe the queues"
	sources, err := a.listSources(ctx, &Filter{Streams: names})
	if errors.Is(err, rheo.ErrNotFound) && len(names) == 1 {
		err = fmt.Errorf("%w: there is no queue %.300q", rheo.ErrNotFound, names[0])
	}
	if err != nil {
		return nil, wrapError(action, err)
	}
	queues, err := describeQueues(ctx, a.client, sources)
	return queues, wrapError(action, err)
}

func describeQueues(ctx context.Context, client *rheo.Client, sources []jobtable.Source) (queues []QueueInfo, err error) {
	if len(sources) == 0 {
		return nil, nil
	}
	streams := make(map[string]*jobtable.Stream)
	var names []string
	for _, source := range sources {
		streams[source.Stream.Name] = source.Stream
		names = append(names, source.Stream.Name)
	}
	groups, err := client.Groups(ctx, names...)
	if err != nil {
		return nil, err
	}
	schedules, err := client.ScheduleInfos(ctx, names...)
	if err != nil {
		return nil, err
	}
	tallies, err := jobtable.TallyAll(ctx, sources, time.Now())
	if err != nil {
		return nil, err
	}
	type queueID struct{ name, group string }
	byQueue := make(map[queueID][]PriorityInfo)
	for i := range groups {
		g := &groups[i]
		tally, hasJobs := tallies[jobtable.GroupID{StreamID: streams[g.Stream].ID, Group: g.Name}]
		if !hasJobs {
			continue
		}
		queue := queueID{cmp.Or(streams[g.Stream].ClassOf(), g.Stream), g.Name}
		byQueue[queue] = append(byQueue[queue], PriorityInfo{
			Priority: findPriority(streams[g.Stream]), Counts: countJobs(g, schedules[g.Stream], tally), MaxAge: streams[g.Stream].MaxAge, Group: *g,
		})
	}
	for queue, infos := range byQueue {
		queues = append(queues, newQueueInfo(queue.name, infos))
	}
	slices.SortFunc(queues, func(a, b QueueInfo) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Priorities[0].Group.Name, b.Priorities[0].Group.Name))
	})
	return queues, nil
}

func findPriority(stream *jobtable.Stream) Priority {
	if stream.ClassOf() == "" {
		return Normal
	}
	return Priority(strings.TrimPrefix(stream.Name, jobtable.NameClass(stream.ClassOf(), "")))
}

// countJobs counts the events, because not every job has a row. The rows say which of them are running or cancelled.
func countJobs(g *rheo.GroupInfo, schedule rheo.ScheduleInfo, tally jobtable.Tally) Counts {
	counts := Counts{
		Running: min(tally.Running, g.InFlight), // the job of a worker that has gone keeps its status
		Failed:  g.DeadLetters,
	}
	waiting := g.Unfinished - counts.Running
	cancelled := min(tally.CancelledDue, waiting) // the others are still scheduled, because no worker has run since they fell due
	counts.Backlog = waiting - cancelled
	counts.Delayed = max(schedule.Waiting-tally.CancelledLater-(tally.CancelledDue-cancelled), 0)
	if counts.Backlog > 0 {
		counts.WaitingSince = cmp.Or(tally.EarliestDue, g.OldestUnfinished)
	}
	return counts
}

func newQueueInfo(name string, infos []PriorityInfo) QueueInfo {
	slices.SortFunc(infos, func(a, b PriorityInfo) int {
		return slices.Index(priorities, a.Priority) - slices.Index(priorities, b.Priority)
	})
	queue := QueueInfo{Name: name, Priorities: infos}
	for i := range infos {
		queue.add(infos[i].Counts)
	}
	if !slices.ContainsFunc(infos, func(p PriorityInfo) bool { return p.Group.Paused == "" }) {
		queue.Paused = infos[0].Group.Paused
		queue.PausedUntil = infos[0].Group.PausedUntil
	}
	return queue
}
