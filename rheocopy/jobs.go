package rheocopy

import (
	"context"
	"fmt"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/wrapped"
)

// A job that waits for a batch is only a row of its job table. Its members are events, so they would run in the new
// stream, and nothing there would show that their last step is missing.

// warnOfWaitingJobs returns the number of the stream's waiting jobs, and logs a warning if there are any. It only logs
// an error, so that a broken job table doesn't keep the events from being moved. verb is "copy" or "export".
func (s *side) warnOfWaitingJobs(ctx context.Context, info *rheo.StreamInfo, verb string) int64 {
	if len(info.JobTables) == 0 {
		return 0
	}
	n, err := s.countWaitingJobs(ctx, info)
	if err != nil {
		s.logger.WarnContext(ctx, "cannot check for jobs that are waiting for a batch, which the "+verb+" leaves out", "stream", s.name, "error", err)
		return 0
	}
	if n > 0 {
		s.logger.WarnContext(ctx, "the "+verb+" leaves out the jobs that are waiting for a batch, so they would never run in the new stream; "+
			"let their batches finish, and then "+verb+" again", "stream", s.name, "waiting_jobs", n)
	}
	return int64(n)
}

// countWaitingJobs leaves out the other priority classes of the stream's queue, because each is copied on its own.
func (s *side) countWaitingJobs(ctx context.Context, info *rheo.StreamInfo) (int, error) {
	keeper, ok := wrapped.As[jobtable.Keeper](s.store)
	if !ok {
		return 0, fmt.Errorf("%w: the store %T cannot read jobs; if it wraps another store, give it an Unwrap() rheo.Store method",
			rheo.ErrUnsupported, s.store)
	}
	stream := &jobtable.Stream{Name: info.Name, ID: info.ID}
	for _, table := range info.JobTables {
		stream.Queues = append(stream.Queues, jobtable.Queue(table))
	}
	search := jobtable.Search{Statuses: []string{jobtable.Waiting}}
	for _, table := range jobtable.OpenQueues(ctx, keeper.JobPool(), stream.Queues) {
		search.Sources = append(search.Sources, jobtable.Source{Table: table, Stream: stream})
	}
	counts, err := search.Count(ctx, math.MaxInt32)
	return counts[jobtable.Waiting], err
}
