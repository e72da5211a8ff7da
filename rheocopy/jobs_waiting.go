package rheocopy

import (
	"context"
	"fmt"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
)

// A job that waits for a batch is only a row of its job table. Its members are events, so they would run in the new
// stream, and nothing there would show that their last step is missing.

// checkNoJobWaits covers all priorities of the source's queue, because a last job needn't have its members' priority.
func (c *copier) checkNoJobWaits(ctx context.Context) (err error) {
	c.result.WaitingJobs, err = c.from.countWaitingInQueue(ctx)
	if err != nil || c.result.WaitingJobs == 0 {
		return err
	}
	return fmt.Errorf("%w: the queue has jobs that are waiting for a batch (%d), which would never run in the new stream; "+
		"let your workers finish the batches, or cancel the waiting jobs, and then copy again", rheo.ErrConflict, c.result.WaitingJobs)
}

// warnOfWaitingJobs takes the result of counting the waiting jobs. verb is "copy" or "export".
func (s *side) warnOfWaitingJobs(ctx context.Context, verb string, count int64, err error) {
	if err != nil {
		s.logger.WarnContext(ctx, "cannot check for jobs that are waiting for a batch, which the "+verb+" leaves out", "stream", s.name, "error", err)
	} else if count > 0 {
		s.logger.WarnContext(ctx, "the "+verb+" leaves out the jobs that are waiting for a batch, so they would never run in the new stream; "+
			"let their batches finish, and then "+verb+" again", "stream", s.name, "waiting_jobs", count)
	}
}

func (s *side) countWaitingInQueue(ctx context.Context) (total int64, err error) {
	info, err := s.readInfo(ctx)
	if err != nil || len(info.JobTables) == 0 {
		return 0, err
	}
	queue := findQueueName(&info)
	streams, err := s.store.Streams(ctx, queue, jobtable.NameClass(queue, jobtable.High), jobtable.NameClass(queue, jobtable.Low))
	if err != nil {
		return 0, err
	}
	for i := range streams {
		if findQueueName(&streams[i]) != queue {
			continue
		}
		count, err := s.countWaitingJobs(ctx, &streams[i])
		if err != nil {
			return 0, err
		}
		total += count
	}
	return total, nil
}

// findQueueName returns the stream's own name, unless the stream holds one priority of a queue.
func findQueueName(info *rheo.StreamInfo) string {
	for _, table := range info.JobTables {
		if table.ClassOf != "" {
			return table.ClassOf
		}
	}
	return info.Name
}

func (s *side) countWaitingJobs(ctx context.Context, info *rheo.StreamInfo) (int64, error) {
	tables, err := s.openJobTables(ctx, info)
	if err != nil {
		return 0, err
	}
	search := jobtable.Search{Statuses: []string{jobtable.Waiting}}
	isListed := make(map[string]bool)
	for _, t := range tables {
		if !isListed[t.Table.Name] {
			isListed[t.Table.Name] = true
			search.Sources = append(search.Sources, t.Source)
		}
	}
	counts, err := search.Count(ctx, math.MaxInt32)
	return int64(counts[jobtable.Waiting]), err
}
