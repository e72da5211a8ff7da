package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Periodic is a job from [Table.Repeat]. Its queue, name and key identify it.
type Periodic struct {
	Queue    string   `json:"queue"`
	Name     string   `json:"name"`
	Key      string   `json:"key"`
	Type     string   `json:"type"`
	Priority Priority `json:"priority"`
	// Last is the latest run before Next. It is zero if there has been none, or if its job has been removed. It doesn't
	// include the jobs from [Admin.RunPeriodic].
	Last Occurrence `json:"last,omitzero"`
	// Next is the scheduled run. It is overdue if no process has run the queue since it fell due.
	Next Occurrence `json:"next"`
}

// Occurrence is one run of a periodic job.
type Occurrence struct {
	// ID is the job's, which [Admin.Get] accepts.
	ID     string    `json:"id"`
	RunAt  time.Time `json:"run_at"`
	Status Status    `json:"status"`
}

func describeOccurrence(r *jobtable.Row) Occurrence {
	return Occurrence{ID: r.ID, RunAt: time.UnixMicro(r.RunAt).UTC(), Status: Status(r.Status)}
}

// Periodic returns the periodic jobs of the named queues, or of all if there are no names, sorted by queue, name and key.
// It knows a job by its scheduled run, so it lists those that any process has run with its queue, and one that you have
// removed from your program disappears once that run has been added.
func (a *Admin) Periodic(ctx context.Context, queues ...string) ([]Periodic, error) {
	const action = "list the periodic jobs"
	schedules, err := a.listSchedules(ctx, queues)
	if err != nil {
		return nil, wrapError(action, err)
	}
	var all []Periodic
	rowless := make(map[*class][]*jobtable.Row)
	for _, s := range schedules {
		if _, isKnown := rowless[s.class]; !isKnown {
			rowless[s.class], err = s.class.listUndelivered(ctx, schedules)
			if err != nil {
				return nil, wrapError(action, err)
			}
		}
		job, err := s.describe(ctx, rowless[s.class])
		if err != nil {
			return nil, wrapError(action, err)
		}
		all = append(all, job)
	}
	return all, nil
}

// RunPeriodic runs a periodic job now, in addition to its schedule. It inserts an ordinary job with the same type, key,
// arguments, priority and uniqueness, and returns what [Table.Insert] does. The key may be empty if the name has only one.
// If [Admin.Periodic] doesn't list the job, the error is [rheo.ErrNotFound].
func (a *Admin) RunPeriodic(ctx context.Context, queue, name, key string) (id string, isNew bool, err error) {
	s, err := a.findSchedule(ctx, queue, name, key)
	if err != nil {
		return "", false, wrapError("run a periodic job", err)
	}
	event := rheo.Event{Type: s.Event.Type, Key: s.Event.Key, Payload: s.Event.Payload, Metadata: s.Event.Metadata}
	return newTable[struct{}](s.class, nil).Insert(ctx, withEntry(event, jobtable.PeriodicEntry, ""), 0) // which needs no transactor
}

// schedule is a periodic job's scheduled occurrence, and the class that has it.
type schedule struct {
	jobtable.Occurrence
	class *class
}

func (s *schedule) queueName() string { return cmp.Or(s.class.classOf, s.class.stream.Name()) }

func compareSchedules(a, b *schedule) int {
	return cmp.Or(cmp.Compare(a.queueName(), b.queueName()), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Event.Key, b.Event.Key))
}

// listSchedules returns one schedule for each queue, name and key. After a change of priority, that is the later of two.
func (a *Admin) listSchedules(ctx context.Context, queues []string) (schedules []*schedule, err error) {
	sources, err := a.listSources(ctx, &Filter{Streams: queues})
	if err != nil {
		return nil, err
	}
	for _, source := range sources {
		occurrences, err := source.ListOccurrences(ctx)
		if err != nil {
			return nil, err
		}
		if len(occurrences) == 0 {
			continue
		}
		c, err := a.openSource(ctx, source)
		if err != nil {
			return nil, err
		}
		for i := range occurrences {
			schedules = append(schedules, &schedule{occurrences[i], c})
		}
	}
	slices.SortStableFunc(schedules, func(a, b *schedule) int { return cmp.Or(compareSchedules(a, b), cmp.Compare(b.Version, a.Version)) })
	return slices.CompactFunc(schedules, func(a, b *schedule) bool { return compareSchedules(a, b) == 0 }), nil
}

// openSource returns the class of the first group that has its jobs in the source.
func (a *Admin) openSource(ctx context.Context, source jobtable.Source) (*class, error) {
	client, err := rheohook.Jobs.DescribeClient(a.client, ctx)
	if err != nil {
		return nil, err
	}
	stream, err := client.Pool.FindStream(ctx, source.Stream.Name) // with what a new row needs
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(source.Stream.Queues, func(q jobtable.Queue) bool { return q.Name == source.Table.Name })
	c := newClass(client, a.client.Stream(stream.Name).Group(source.Stream.Queues[i].Group))
	c.table = source.Table
	c.classOf = stream.ClassOf()
	c.known.Store(stream)
	return c, nil
}

func (a *Admin) findSchedule(ctx context.Context, queue, name, key string) (*schedule, error) {
	schedules, err := a.listSchedules(ctx, []string{queue})
	if err != nil {
		return nil, err
	}
	named := slices.DeleteFunc(schedules, func(s *schedule) bool { return s.Name != name })
	i := slices.IndexFunc(named, func(s *schedule) bool { return s.Event.Key == key })
	switch {
	case i >= 0:
		return named[i], nil
	case len(named) == 0:
		return nil, fmt.Errorf("%w: the queue %q has no periodic job %.300q", rheo.ErrNotFound, queue, name)
	case key != "":
		return nil, fmt.Errorf("%w: the periodic job %q doesn't have the key %.300q", rheo.ErrNotFound, name, key)
	case len(named) > 1:
		return nil, fmt.Errorf("%w: the periodic job %q has %d keys; name one, such as %q", rheo.ErrInvalid, name, len(named), named[0].Event.Key)
	}
	return named[0], nil
}

// listUndelivered returns the jobs without a row that have the types and keys of the class's schedules.
func (c *class) listUndelivered(ctx context.Context, schedules []*schedule) (all []*jobtable.Row, err error) {
	own := slices.DeleteFunc(slices.Clone(schedules), func(s *schedule) bool { return s.class != c })
	for some := range slices.Chunk(own, jobtable.ListSize) {
		var wanted rheo.Filter
		for _, s := range some {
			wanted.Types = append(wanted.Types, s.Event.Type)
			wanted.Keys = append(wanted.Keys, s.Event.Key)
		}
		rows, _, err := findUnfinished(ctx, c.table, c.group, wanted, nil)
		if err != nil && !errors.Is(err, rheo.ErrNotFound) { // the group may have been deleted
			return nil, err
		}
		all = append(all, rows...)
	}
	return all, nil
}

// describe reads the rows after the caller has found the jobs without one, so that it misses none that starts in between.
func (s *schedule) describe(ctx context.Context, rowless []*jobtable.Row) (Periodic, error) {
	c := s.class
	stream := c.known.Load()
	_, at := jobtable.ParseOccurrence(s.Event.ID)
	next := c.table.NewRow(stream, c.group.Name(), stream.JobID(s.Event.ID), &s.Event, at)
	stored, err := c.table.Find(ctx, jobtable.State, next.ID) // it has a row if it has been cancelled
	if err != nil {
		return Periodic{}, err
	}
	now := time.Now()
	last, err := c.table.FindLastRun(ctx, next, now)
	if err != nil {
		return Periodic{}, err
	}
	for _, r := range rowless {
		if r.Key == next.Key && r.RunAt <= now.UnixMicro() && (last == nil || r.RunAt > last.RunAt) && r.IsOfSeries(next) {
			last = r
		}
	}
	job := Periodic{Queue: s.queueName(), Name: s.Name, Key: next.Key, Type: next.Type, Priority: findPriority(stream)}
	job.Next = describeOccurrence(cmp.Or(stored[next.ID], next))
	if last != nil {
		job.Last = describeOccurrence(last)
	}
	return job, nil
}
