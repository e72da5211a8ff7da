package jobs

import (
	"cmp"
	"context"
	"maps"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Priority is how urgent a job is. A free worker takes the most urgent job that its process has fetched, so a backlog of
// urgent jobs holds up all others. A job that has started is never interrupted for a more urgent one.
//
// The normal jobs of a queue "mail" are in the stream of that name, and the others in "mail:high" and "mail:low". Each of
// these classes has its own group, so it has its own lag, dead letters, rate and other settings. A new class starts with a
// copy of the queue's settings, and keeps following its retention unless you give it its own.
type Priority string

// The priorities. List those that you use in [Options].Priorities.
const (
	High   Priority = jobtable.High
	Normal Priority = jobtable.Normal
	Low    Priority = jobtable.Low
)

var priorities = []Priority{High, Normal, Low} // the most urgent first

// priorityEntry is the metadata entry that WithPriority sets. It isn't stored.
const priorityEntry = "rheo_priority"

// WithPriority returns a copy of the event that is inserted or repeated with the priority. The request is a metadata entry,
// so call WithPriority after you have set Metadata. It has no effect on an event that you append or schedule yourself.
func WithPriority(event rheo.Event, priority Priority) rheo.Event {
	return withEntry(event, priorityEntry, string(priority))
}

// withEntry returns a copy of the event with a metadata entry, or without it if the value is empty.
func withEntry(event rheo.Event, name, value string) rheo.Event {
	if old, hasEntry := event.Metadata[name]; !hasEntry && value == "" || old == value && value != "" {
		return event
	}
	metadata := make(map[string]string, len(event.Metadata)+1)
	maps.Copy(metadata, event.Metadata)
	delete(metadata, name)
	if value != "" {
		metadata[name] = value
	}
	event.Metadata = metadata
	return event
}

// queue is a table's classes, one for each priority, and what they have in common.
type queue struct {
	byPriority map[Priority]*class // has only Normal unless isFromOpen is true; never changes after that
	isFromOpen bool
	periodic   periodicJobs
}

// newPriorityClass returns the class for another priority of c's queue, whose stream may not exist.
func (c *class) newPriorityClass(priority Priority) *class {
	stream := c.stream.Client().Stream(jobtable.NameClass(c.stream.Name(), string(priority)))
	class := newClass(c.client, stream.Group(c.group.Name()))
	class.table = c.table
	class.classOf = c.stream.Name()
	return class
}

// list returns the classes, the most urgent first.
func (q *queue) list() (classes []*class) {
	for _, priority := range priorities {
		if c := q.byPriority[priority]; c != nil {
			classes = append(classes, c)
		}
	}
	return classes
}

// find returns the class that has a stream, or nil.
func (q *queue) find(stream string) *class {
	for _, c := range q.byPriority {
		if c.stream.Name() == stream {
			return c
		}
	}
	return nil
}

// listSources returns the queue's streams, including those of the priorities that only other processes know. Each
// records no group but the queue's.
func (q *queue) listSources(ctx context.Context) (sources []jobtable.Source, err error) {
	own := q.byPriority[Normal]
	name := own.stream.Name()
	streams, err := rheohook.Jobs.ReadStreams(own.stream.Client(), ctx, jobtable.ListStreamNames(name)...)
	for _, stream := range streams {
		if stream.Name == name || stream.ClassOf() == name && stream.HasQueue(own.table.Name, own.group.Name()) {
			stream.Queues = []jobtable.Queue{{Name: own.table.Name, Group: own.group.Name(), ClassOf: stream.ClassOf()}}
			sources = append(sources, jobtable.Source{Table: own.table, Stream: stream})
		}
	}
	return sources, err
}

// selectJobs returns the queue's jobs that match a filter, whose Streams and Group must be empty.
func (q *queue) selectJobs(ctx context.Context, filter Filter) (*selection, error) {
	sources, err := q.listSources(ctx)
	if err != nil {
		return nil, err
	}
	own := q.byPriority[Normal]
	filter.Group = own.group.Name()
	return newSelection(own.stream.Client(), &filter, sources, false)
}

// choose checks the options in a new job's metadata, and returns the class for its priority, which it removes from the event.
func (q *queue) choose(event *rheo.Event) (*class, error) {
	if err := checkPeriod(event); err != nil {
		return nil, err
	}
	priority := cmp.Or(Priority(event.Metadata[priorityEntry]), Normal)
	c := q.byPriority[priority]
	if c == nil || !c.isDeclared {
		return nil, errkind.Invalidf("priority", "is %q, which the queue doesn't have; list it in the Options.Priorities of jobs.Open", priority)
	}
	*event = withEntry(*event, priorityEntry, "")
	return c, nil
}
