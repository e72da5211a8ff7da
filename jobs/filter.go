package jobs

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Filter selects jobs. A job must match every field that is set, and the zero value selects all jobs.
//
// Streams, statuses, IDs, keys, batches and times use an index. Groups, types and conditions are applied to the jobs that those
// leave, so on their own they scan the table.
type Filter struct {
	// Filter applies to the job's event, whose payload is the job's arguments. Its IDs may also be those of jobs, and
	// Since and Before compare RunAt.
	rheo.Filter
	// Streams and Group select queues. A queue's name, such as "mail", stands for all of its priorities, and "mail:high",
	// "mail:normal" or "mail:low" for one, unless another stream has that name. Default: all that the store has.
	Streams []string
	Group   string
	// Statuses selects jobs that have one of these statuses.
	Statuses []Status
	// BatchID selects the members of a batch, including erased ones, by the ID of its last job.
	BatchID string
	// OmitResults makes [Admin.Query] and [Admin.Page] leave each Result empty. Set it for a list, because results can be large.
	OmitResults bool
	// AsOf makes [Admin.PlanCancel] leave out the jobs that were added after this time, and [Admin.PlanRetry] those that
	// have changed since. Set it if you act in a later request than the one that showed the count. Optional.
	AsOf time.Time
}

// selection is a filter that has been validated, together with the tables that it applies to.
type selection struct {
	client  *rheo.Client
	filter  *Filter
	search  jobtable.Search
	where   []store.Predicate           // what the search doesn't cover
	streams map[string]*jobtable.Stream // by name
}

func (a *Admin) selectJobs(ctx context.Context, filter *Filter, isForChange bool) (*selection, error) {
	sources, err := a.listSources(ctx, filter)
	if err != nil {
		return nil, err
	}
	return newSelection(a.client, filter, sources, isForChange)
}

func (a *Admin) listSources(ctx context.Context, filter *Filter) (sources []jobtable.Source, err error) {
	var names []string
	for _, name := range filter.Streams {
		names = append(names, jobtable.ListStreamNames(name)...)
		names = append(names, jobtable.TrimNormal(name))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !jobtable.IsText(name) }) // PostgreSQL can't look for those
	slices.Sort(names)
	streams, err := rheohook.Jobs.ReadStreams(a.client, ctx, slices.Compact(names)...)
	if err != nil {
		return nil, err
	}
	hasGroup := false
	var named []*jobtable.Stream
	for _, name := range filter.Streams {
		i := slices.IndexFunc(streams, func(stream *jobtable.Stream) bool { return stream.Name == name })
		if i < 0 {
			i = slices.IndexFunc(streams, func(stream *jobtable.Stream) bool {
				return stream.Name == jobtable.TrimNormal(name) && stream.ClassOf() == ""
			})
		}
		if i < 0 {
			return nil, fmt.Errorf("%w: the stream %.300q does not exist", rheo.ErrNotFound, name)
		}
		if len(streams[i].Queues) == 0 {
			return nil, fmt.Errorf("%w: the stream %q has no job table", rheo.ErrNotFound, name)
		}
		named = append(named, streams[i])
	}
	for _, stream := range streams {
		if filter.Group != "" {
			stream.Queues = slices.DeleteFunc(stream.Queues, func(q jobtable.Queue) bool { return q.Group != filter.Group })
		}
		isNamed := slices.Contains(named, stream) || slices.Contains(filter.Streams, stream.ClassOf())
		if len(stream.Queues) == 0 || len(filter.Streams) > 0 && !isNamed {
			continue
		}
		hasGroup = true
		client, err := rheohook.Jobs.DescribeClient(a.client, ctx)
		if err != nil {
			return nil, err
		}
		for _, table := range jobtable.OpenQueues(ctx, client.Pool, stream.Queues) {
			sources = append(sources, jobtable.Source{Table: table, Stream: stream})
		}
	}
	if filter.Group != "" && !hasGroup {
		return nil, fmt.Errorf("%w: no group %.300q has a job table", rheo.ErrNotFound, filter.Group)
	}
	return sources, nil
}

func newSelection(client *rheo.Client, filter *Filter, sources []jobtable.Source, isForChange bool) (*selection, error) {
	if _, err := rheohook.Jobs.ParseFilter(filter.Filter, isForChange); err != nil {
		return nil, err
	}
	s := &selection{client: client, filter: filter, streams: make(map[string]*jobtable.Stream)}
	s.where, _ = rheohook.Jobs.ParseFilter(rheo.Filter{Types: filter.Types, Where: filter.Where}, false) // a part of a valid filter
	s.search = jobtable.Search{Sources: sources, IDs: filter.IDs, Keys: filter.Keys, BatchID: filter.BatchID, Detail: jobtable.DetailFor(s.where)}
	for _, source := range sources {
		s.streams[source.Stream.Name] = source.Stream
	}
	for _, status := range filter.Statuses {
		if !slices.Contains(jobtable.Statuses, string(status)) {
			return nil, errkind.Invalidf("status", "is %q, must be one of %s", status, strings.Join(jobtable.Statuses, ", "))
		}
		s.search.Statuses = append(s.search.Statuses, string(status))
	}
	if !filter.Since.IsZero() {
		since := roundUp(filter.Since)
		s.search.Since = &since
	}
	if !filter.Before.IsZero() {
		s.search.Before = &jobtable.Cursor{RunAt: roundUp(filter.Before)}
	}
	return s, nil
}

// roundUp returns the first time that a row can have at or after t.
func roundUp(t time.Time) int64 { return t.Add(time.Microsecond - 1).UnixMicro() }

// keepOwnersOf narrows the selection to the streams that can have a job with the ID.
func (s *selection) keepOwnersOf(id string) {
	s.search.Sources = slices.DeleteFunc(s.search.Sources, func(source jobtable.Source) bool {
		return !strings.HasPrefix(id, source.Stream.Name+"/") && source.Stream.JobID(id) != id
	})
}

// keepStatuses narrows the selection to some statuses, and reports whether any are left.
func (s *selection) keepStatuses(statuses []string) bool {
	isExcluded := func(status string) bool {
		return len(s.search.Statuses) > 0 && !slices.Contains(s.search.Statuses, status)
	}
	s.search.Statuses = slices.DeleteFunc(slices.Clone(statuses), isExcluded)
	return len(s.search.Statuses) > 0
}

func (s *selection) needsScan() bool {
	return len(s.where) > 0 || s.filter.Group != "" || !s.search.CanCount()
}

// keepMatching applies what the search doesn't cover.
func (s *selection) keepMatching(ctx context.Context, rows []*jobtable.Row) (matching []*jobtable.Row, err error) {
	for _, r := range rows {
		isSelected, err := r.Matches(ctx, s.where, s.streams[r.Stream].Partitions)
		if err != nil {
			return nil, err
		}
		if isSelected && (s.filter.Group == "" || r.Group == s.filter.Group) {
			matching = append(matching, r)
		}
	}
	return matching, nil
}

// rereadMatching reads more of the rows, and leaves out those that have stopped matching since the first read.
func (s *selection) rereadMatching(ctx context.Context, rows []*jobtable.Row, detail jobtable.Detail) ([]*jobtable.Row, error) {
	if s.filter.OmitResults {
		detail = min(detail, jobtable.WithProgress)
	}
	rows, err := jobtable.Reread(ctx, rows, detail)
	if err != nil {
		return nil, err
	}
	return s.keepMatching(ctx, slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return !s.search.Selects(r) }))
}

func (s *selection) newRecord(r *jobtable.Row) Record { return newRecord(r, s.streams[r.Stream]) }

// listFirst returns the first of the rows that listRows yields.
func (s *selection) listFirst(ctx context.Context, limit int) (first []*jobtable.Row, err error) {
	if limit == 0 {
		return nil, nil
	}
	s.search.FirstPage = limit
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return nil, err
		}
		first = append(first, r)
		if len(first) == limit {
			break
		}
	}
	return first, nil
}

func (s *selection) listRows(ctx context.Context) iter.Seq2[*jobtable.Row, error] {
	return func(yield func(*jobtable.Row, error) bool) {
		for rows, err := range s.search.Pages(ctx) {
			if err == nil {
				rows, err = s.keepMatching(ctx, rows)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, r := range rows {
				if !yield(r, nil) {
					return
				}
			}
		}
	}
}
