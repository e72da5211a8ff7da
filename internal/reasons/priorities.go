package reasons

import (
	"context"
	"errors"
	"slices"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// On the command line, the name of a queue such as mail covers the streams of all its priorities, and mail:normal stands
// for the stream mail alone. Advice that is based on that one stream must use the longer name, or it would reach further.

// JobTables returns a stream's job tables, and whether the stream exists.
type JobTables func(stream string) (tables []rheo.JobTable, exists bool)

// ReadJobTables reads, in one round trip, all that the methods of [JobTables] need for these names. If the store can't
// have jobs, it reads nothing. If it fails, the result knows no stream.
func ReadJobTables(ctx context.Context, client *rheo.Client, names ...string) (JobTables, error) {
	found := make(map[string][]rheo.JobTable)
	lookUp := func(stream string) ([]rheo.JobTable, bool) {
		tables, exists := found[stream]
		return tables, exists
	}
	var related []string
	for _, name := range names {
		related = append(related, jobtable.TrimNormal(name))
		related = append(related, jobtable.ListStreamNames(name)...)
	}
	related = slices.DeleteFunc(related, func(name string) bool { return len(name) > store.MaxNameBytes || !utf8.ValidString(name) })
	_, err := rheohook.Jobs.DescribeClient(client, ctx)
	if len(related) == 0 || errors.Is(err, rheo.ErrUnsupported) {
		return lookUp, nil
	}
	slices.Sort(related)
	streams, err := rheohook.Jobs.ReadStreams(client, ctx, slices.Compact(related)...)
	for _, stream := range streams {
		var tables []rheo.JobTable
		for _, queue := range stream.Queues {
			tables = append(tables, rheo.JobTable(queue))
		}
		found[stream.Name] = tables
	}
	return lookUp, err
}

// Resolve returns the streams that a name covers, starting with the queue's own. If a group is given, the other
// priorities count only if that group runs their jobs.
func (lookUp JobTables) Resolve(name, group string) []string {
	if _, exists := lookUp(name); !exists {
		queue := jobtable.TrimNormal(name)
		if tables, _ := lookUp(queue); len(tables) > 0 {
			return []string{queue}
		}
		return []string{name}
	}
	streams := []string{name}
	isOfQueue := func(t rheo.JobTable) bool { return t.ClassOf == name && (group == "" || t.Group == group) }
	for _, class := range jobtable.ListStreamNames(name)[1:] {
		if tables, _ := lookUp(class); slices.ContainsFunc(tables, isOfQueue) {
			streams = append(streams, class)
		}
	}
	return streams
}

// NameAlone returns the name with which a command reaches the stream and no other. group is empty if the command has none.
func (lookUp JobTables) NameAlone(stream, group string) string {
	if len(lookUp.Resolve(stream, group)) > 1 {
		return jobtable.NameClass(stream, jobtable.Normal)
	}
	return stream
}
