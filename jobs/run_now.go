package jobs

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// RunNow makes a job due at once if it is waiting for a time, and reports whether it was. That covers a delay, a retry, a
// snooze and a deferral by the circuit breaker. The job keeps its attempts and the progress of its steps, and the RunAt of a
// delayed job becomes the present. If the queue has no job with the ID, the error is [rheo.ErrNotFound].
//
// Like any job that is due, it may still have to wait for a pause, a limit, the circuit breaker or a worker, as [Admin.Get]
// would tell you. The next run of a periodic job keeps to its schedule, so RunNow returns false for it.
func (t *Table[X]) RunNow(ctx context.Context, id string) (bool, error) {
	outcome, err := t.queue.runNow(ctx, id)
	return outcome.Changed > 0, wrapError("run a job now", err)
}

func (q *queue) runNow(ctx context.Context, id string) (Outcome, error) {
	if !jobtable.IsText(id) {
		return Outcome{}, newNotFoundError(id)
	}
	s, err := q.selectJobs(ctx, Filter{Filter: rheo.Filter{IDs: []string{id}}})
	if err != nil {
		return Outcome{}, err
	}
	r, hasRow, err := s.findJob(ctx, id)
	if err != nil || !slices.Contains(postponedStatuses, r.Status) {
		return Outcome{}, err
	}
	p := s.newRetryPlan()
	if err := p.addPostponed(ctx, []*jobtable.Row{r}, hasRow); err != nil {
		return Outcome{}, err
	}
	return p.apply(ctx)
}

// postponedStatuses are those with which a job can wait for a time.
var postponedStatuses = []string{jobtable.Queued, jobtable.Retrying}

// postponement is the time for which a job was waiting when a plan counted it.
type postponement struct {
	fate   jobtable.Fate
	hasRow bool
}

// addPostponed adds those of the jobs that can run now.
func (p *Plan) addPostponed(ctx context.Context, rows []*jobtable.Row, hasRow bool) error {
	for group, ofGroup := range p.splitByGroup(rows) {
		for some := range slices.Chunk(ofGroup, jobtable.ListSize) {
			fates, err := rheohook.Jobs.FindFates(group, ctx, some)
			if err != nil {
				return err
			}
			for i, r := range some {
				if fates[i].CanRunNow() {
					p.addRow(r)
					p.postponed[r] = &postponement{fate: fates[i], hasRow: hasRow}
				}
			}
		}
	}
	return nil
}

func (p *Plan) runPostponed(ctx context.Context, rows []*jobtable.Row, outcome *Outcome) error {
	for group, ofGroup := range p.splitByGroup(rows) {
		var changed []*jobtable.Row
		for _, r := range ofGroup {
			isDue, err := rheohook.Jobs.RunNow(group, ctx, r, p.postponed[r].hasRow, &p.postponed[r].fate)
			switch {
			case err != nil:
				return err
			case isDue:
				outcome.Changed++
				changed = append(changed, r)
			default:
				outcome.skip(changedMeanwhile, 1)
			}
		}
		const sampleSize = 3 // each takes several round trips
		for _, r := range changed[:min(len(changed), sampleSize)] {
			_, obstacle, _ := p.selection.findObstacle(ctx, r) // the job is due in any case
			if obstacle.Cause != "" && !slices.Contains(outcome.Obstacles, obstacle.Clause) {
				outcome.Obstacles = append(outcome.Obstacles, obstacle.Clause)
			}
		}
	}
	return nil
}
