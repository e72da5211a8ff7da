package jobs

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Wait says why an unfinished job isn't running.
type Wait struct {
	// Cause is the main reason. If the job's own time and a pause or a throttle both apply, it is the one that ends later.
	Cause WaitCause `json:"cause"`
	// Until is when that reason ends. It is zero if that is unknown, as for a pause without an end.
	Until time.Time `json:"until,omitzero"`
	// Text is a sentence for people, which names both reasons if there are two.
	Text string `json:"text"`
	// CanRunNow is true if the job waits for a time that [Table.RunNow] can bring forward.
	CanRunNow bool `json:"can_run_now,omitempty"`
}

// WaitCause is what a job is waiting for.
type WaitCause string

// The causes of a [Wait].
const (
	WaitRetry      WaitCause = "retry"            // an attempt has failed
	WaitSnooze     WaitCause = "snooze"           // the handler has returned rheo.Release
	WaitDelay      WaitCause = "delay"            // the job isn't due yet
	WaitPeriodic   WaitCause = "periodic"         // it is the next run of a periodic job
	WaitPause      WaitCause = jobtable.ByPause   // its queue, its priority or its key is paused
	WaitLimit      WaitCause = jobtable.ByLimit   // a rate, a concurrency limit, a throttle, or an earlier job with its key
	WaitBreaker    WaitCause = jobtable.ByBreaker // the circuit breaker is open for jobs like it
	WaitBatch      WaitCause = "batch"            // the members of its batch are unfinished
	WaitTwin       WaitCause = "twin"             // a cancelled job with its unique key is still running
	WaitNoWorker   WaitCause = jobtable.ByAbsence // its worker has gone, or none is running
	WaitFreeWorker WaitCause = "free_worker"      // nothing else is known to hold it back
)

// findWait returns nil if the job isn't waiting, or if we can't tell why it is.
func (s *selection) findWait(ctx context.Context, r *jobtable.Row) *Wait {
	switch {
	case r.IsFinished():
		return nil
	case r.Status == jobtable.Waiting:
		return &Wait{Cause: WaitBatch, Text: "The job is waiting for the members of its batch."}
	}
	f, obstacle, err := s.findObstacle(ctx, r)
	if err != nil || f.Kind >= jobtable.Dead {
		return nil
	}
	if r.Status == jobtable.Running {
		return explainAbandoned(ctx, r, f, obstacle)
	}
	if f.Kind != jobtable.Scheduled {
		if isStopping, _ := r.Table.HasStoppingTwin(ctx, r); isStopping {
			return addObstacle(&Wait{Cause: WaitTwin, Text: "The job is waiting for a cancelled job with the same key to stop"}, obstacle)
		}
	}
	switch {
	case f.WaitsForTime():
		return addObstacle(explainTime(r, f, obstacle), obstacle)
	case obstacle.Cause == "":
		return &Wait{Cause: WaitFreeWorker, Text: "The job is due, and is waiting for a free worker."}
	}
	return &Wait{Cause: WaitCause(obstacle.Cause), Until: obstacle.Until, Text: endSentence("The job is due, but " + obstacle.Clause)}
}

// findObstacle returns no obstacle if the job's event has ended.
func (s *selection) findObstacle(ctx context.Context, r *jobtable.Row) (f *jobtable.Fate, obstacle jobtable.Obstacle, err error) {
	group := s.groupOf(r)
	fates, err := rheohook.Jobs.FindFates(group, ctx, []*jobtable.Row{r})
	if err != nil {
		return nil, obstacle, err
	}
	f = &fates[0]
	if f.Kind < jobtable.Dead {
		obstacle, err = rheohook.Jobs.FindObstacle(group, ctx, cmp.Or(s.streams[r.Stream].ClassOf(), r.Stream), r, f)
	}
	return f, obstacle, err
}

func (s *selection) groupOf(r *jobtable.Row) *rheo.Group {
	return s.client.Stream(r.Stream).Group(r.Group)
}

// explainAbandoned returns nil unless a running job's worker has gone.
func explainAbandoned(ctx context.Context, r *jobtable.Row, f *jobtable.Fate, obstacle jobtable.Obstacle) *Wait {
	if f.Kind == jobtable.InFlight && obstacle.Cause == "" {
		return nil
	}
	// The attempt may have ended in the ordinary way since the row was read.
	latest, err := jobtable.Reread(ctx, []*jobtable.Row{r}, jobtable.State)
	if err != nil || len(latest) == 0 || latest[0].Status != r.Status || latest[0].Version != r.Version {
		return nil
	}
	if f.Kind == jobtable.InFlight {
		return &Wait{Cause: WaitNoWorker, Until: f.Until, Text: "The job's worker has stopped reporting, so another can take over when its lease expires."}
	}
	return addObstacle(&Wait{Cause: WaitNoWorker, Until: f.Until, Text: "The job's worker has gone, so it is waiting for another one"}, obstacle)
}

func explainTime(r *jobtable.Row, f *jobtable.Fate, obstacle jobtable.Obstacle) *Wait {
	newWait := func(cause WaitCause, text string) *Wait {
		return &Wait{Cause: cause, Until: f.Until, Text: text, CanRunNow: f.CanRunNow()}
	}
	attempts := r.Attempts()
	switch {
	case f.IsPeriodic:
		return newWait(WaitPeriodic, "The job is the next run of a periodic job, which keeps to its schedule")
	case f.Kind == jobtable.Scheduled:
		return newWait(WaitDelay, "The job is delayed")
	case r.Status == jobtable.Retrying:
		return newWait(WaitRetry, "The job is waiting for its next attempt")
	case len(attempts) > 0 && attempts[len(attempts)-1].IsPaused:
		return newWait(WaitSnooze, "The job's handler has snoozed it")
	case obstacle.Cause == jobtable.ByBreaker:
		return newWait(WaitBreaker, "A worker has put the job off")
	}
	return newWait(WaitDelay, "A worker has put the job off")
}

// addObstacle completes the wait's sentence, and makes the obstacle its cause if that is known to last longer.
func addObstacle(w *Wait, obstacle jobtable.Obstacle) *Wait {
	if obstacle.Cause != "" {
		w.Text += ", and " + obstacle.Clause
	}
	w.Text = endSentence(w.Text)
	isEndless := obstacle.Cause == jobtable.ByPause && obstacle.Until.IsZero()
	if isEndless || obstacle.Until.After(w.Until) {
		w.Cause = WaitCause(obstacle.Cause)
		w.Until = obstacle.Until
	}
	return w
}

// endSentence allows for a user's reason that has a full stop of its own.
func endSentence(text string) string { return strings.TrimSuffix(text, ".") + "." }
