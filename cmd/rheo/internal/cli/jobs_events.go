package cli

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This file has what the commands for events need to know about a stream's jobs.

// idsPerQuery is how many jobs we look up by ID at a time.
const idsPerQuery = 500

// hasJobs returns false on error, because the caller's own call to the stream will report it.
func hasJobs(ctx context.Context, stream *rheo.Stream) bool {
	info, err := stream.Info(ctx)
	return err == nil && len(info.JobTables) > 0
}

// runsJobs is like hasJobs for one group.
func runsJobs(ctx context.Context, group *rheo.Group) bool {
	info, err := group.Stream().Info(ctx)
	return err == nil && slices.ContainsFunc(info.JobTables, func(t rheo.JobTable) bool { return t.Group == group.Name() })
}

// visitJobsOfEvents calls visit for each job that is in scope and whose event is stored in the stream and matches the
// filter. The same filter would select other jobs if we applied it to their rows, because rows outlive their events, and
// because a job's time is when it was due.
func visitJobsOfEvents(ctx context.Context, stream *rheo.Stream, filter rheo.Filter, scope jobs.Filter, visit func(*jobs.Record)) error {
	type place struct {
		partition int
		sequence  int64
	}
	admin := jobs.NewAdmin(stream.Client())
	scope.Streams = []string{stream.Name()}
	scope.OmitResults = true
	places := make(map[string][]place) // by event ID, which can occur more than once in a stream
	visitBatch := func() error {
		if len(scope.IDs) == 0 {
			return nil
		}
		for r, err := range admin.Query(ctx, scope) {
			if err != nil {
				return err
			}
			if r.Stream != stream.Name() { // a priority class can have an event with the same ID
				continue
			}
			at := places[r.EventID]
			isUndelivered := r.Sequence == 0 && len(at) > 0
			if isUndelivered || slices.Contains(at, place{r.Partition, r.Sequence}) {
				visit(&r)
			}
		}
		scope.IDs = nil
		clear(places)
		return nil
	}
	for event, err := range findStored(ctx, stream, filter, 0) {
		if err != nil {
			return err
		}
		scope.IDs = append(scope.IDs, event.ID)
		places[event.ID] = append(places[event.ID], place{event.Partition, event.Sequence})
		if len(scope.IDs) < idsPerQuery {
			continue
		}
		if err := visitBatch(); err != nil {
			return err
		}
	}
	return visitBatch()
}

// findJobsByEventID returns the jobs of the events, if the stream has jobs. It ignores errors, because its callers only
// add the jobs to a message.
func findJobsByEventID(ctx context.Context, stream *rheo.Stream, ids []string, statuses ...jobs.Status) []jobs.Record {
	if !hasJobs(ctx, stream) {
		return nil
	}
	filter := jobs.Filter{Filter: rheo.Filter{IDs: ids}, Streams: []string{stream.Name()}, Statuses: statuses}
	records, _ := rheo.Collect(jobs.NewAdmin(stream.Client()).Query(ctx, filter))
	return slices.DeleteFunc(records, func(r jobs.Record) bool { return r.Stream != stream.Name() || !slices.Contains(ids, r.EventID) })
}

// noteJobsLeftBehind is for the commands that carry a stream's events elsewhere. result is "copy" or "export", and
// consequence is a sentence.
func (a *app) noteJobsLeftBehind(ctx context.Context, stream *rheo.Stream, result, consequence string) {
	if hasJobs(ctx, stream) {
		a.printNote("Stream %s has jobs, and the %s leaves their records behind: their statuses, attempts and results. %s",
			stream.Name(), result, consequence)
	}
}

// noteWaitingJobs follows the warning in which package rheocopy has reported that it left out n waiting jobs.
func (a *app) noteWaitingJobs(stream string, n int64) {
	if n > 0 {
		a.printNote("To list the waiting jobs:\n  %s", a.formatJobList(stream, "--status", string(jobs.Waiting)))
	}
}
