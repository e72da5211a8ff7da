package cli

import (
	"context"
	"maps"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// jobErasure counts the jobs whose data an erasure clears, because [rheo.Stream.Erase] returns only the number of
// events. An error merely leaves the number unknown, so that a broken job table doesn't keep the events from being
// erased.
type jobErasure struct {
	streams []*rheo.Stream // a stream, and the priority classes that the erasure covers
	ids     map[string]bool
	err     error
}

// findJobs finds the jobs that match the filter, or whose events do.
func (e *jobErasure) findJobs(ctx context.Context, filter rheo.Filter) {
	e.ids = make(map[string]bool)
	add := func(r *jobs.Record) {
		if !r.IsErased {
			e.ids[r.ID] = true
		}
	}
	e.err = e.visitMatching(ctx, filter, add)
	for _, stream := range e.streams {
		if e.err == nil {
			e.err = visitJobsOfEvents(ctx, stream, filter, jobs.Filter{}, add)
		}
	}
}

// keepErased reads the jobs again after the erasure, so that the result counts only those whose data is really gone.
func (e *jobErasure) keepErased(ctx context.Context) {
	for ids := range slices.Chunk(slices.Collect(maps.Keys(e.ids)), idsPerQuery) {
		if e.err != nil {
			return
		}
		e.err = e.visitMatching(ctx, rheo.Filter{IDs: ids}, func(r *jobs.Record) {
			if !r.IsErased {
				delete(e.ids, r.ID)
			}
		})
	}
}

func (e *jobErasure) visitMatching(ctx context.Context, filter rheo.Filter, visit func(*jobs.Record)) error {
	names := listStreamNames(e.streams)
	for r, err := range jobs.NewAdmin(e.streams[0].Client()).Query(ctx, jobs.Filter{Filter: filter, Streams: names, OmitResults: true}) {
		if err != nil {
			return err
		}
		if slices.Contains(names, r.Stream) { // the query always includes the classes
			visit(&r)
		}
	}
	return nil
}

// isEmpty is also true for a nil receiver, which stands for a stream without jobs.
func (e *jobErasure) isEmpty() bool { return e == nil || len(e.ids) == 0 }

func (e *jobErasure) describe() string {
	if e.err != nil {
		return "the data of any matching jobs"
	}
	return "the data of " + countOf(len(e.ids), "job")
}
