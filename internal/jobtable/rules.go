package jobtable

import (
	"cmp"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// These are all the ways in which a row changes. They do no I/O, and those that return a bool report whether there was
// anything to change. Together they keep three invariants:
//
//   - A job has its UniqueKey only while it is unfinished and isn't being cancelled, or if it has a period and has succeeded.
//   - An erased row never gets a key, an error or a result again.
//   - Only the latest run can end a job, and after somebody else's verdict only with a success.

// Start begins a run, whose attempt is the delivery's. A unique job must already have its key.
func (r *Row) Start(e *match.Event, version int64, attempt int, process string) {
	r.abandonRun()
	r.Locate(e)
	r.Status = Running
	r.Version = version
	r.Attempt = attempt
	r.beginAttempt(attempt, process)
}

// Locate records where the job's event is in the log.
func (r *Row) Locate(e *match.Event) {
	r.Partition = e.Partition
	r.Sequence = e.Sequence
	r.eventTime = e.Timestamp.UnixMicro()
}

// abandonRun notes in the history that a running job's handler will not report.
func (r *Row) abandonRun() {
	if r.Status != Running {
		return
	}
	r.editLastAttempt(func(a *Attempt) {
		a.Error = r.fitError("the attempt has not reported its end, because its process ended, hung or lost the lease")
	})
}

// Outcome is how a run has ended.
type Outcome struct {
	Version  int64 // of the run
	Status   string
	Duration time.Duration
	// Failure becomes the job's error, and Interruption only the attempt's. Both may be empty.
	Failure, Interruption string
	Result, Progress      *string
	// BeforeStart is set if the process has left the job to another one, so that the run doesn't count as an attempt.
	BeforeStart *Row
}

// End saves a run's outcome. If somebody has asked to cancel the job, only a success counts.
func (r *Row) End(o *Outcome) bool {
	isLate := r.Status != Running
	if r.Version != o.Version || isLate && o.Status != Succeeded {
		return false
	}
	status := o.Status
	if r.IsCancelRequested && status != Succeeded {
		status = Cancelled
	}
	r.editLastAttempt(func(a *Attempt) {
		if !isLate || a.Duration == 0 {
			a.Duration += max(o.Duration, 1)
		}
		r.Attempt = a.Number // a redrive may have reset it before a late success
		a.Error = r.fitError(cmp.Or(o.Failure, o.Interruption))
		a.IsPaused = status == Queued && o.Interruption == ""
	})
	switch {
	case o.Failure != "":
		r.Error = r.fitError(o.Failure)
	case isLate: // the verdict was wrong
		r.Error = r.findLastError()
	}
	if !r.IsErased {
		r.Result = o.Result
		r.Progress = o.Progress
	}
	r.Status = status
	if r.IsFinished() {
		r.finish(status)
		r.regainKey()
	} else if o.BeforeStart != nil {
		r.undoStart(o.BeforeStart)
	}
	return true
}

func (r *Row) undoStart(before *Row) {
	earlier := *before
	earlier.abandonRun()
	r.setAttempts(earlier.Attempts())
	r.Attempt = before.Attempt
	if before.Status == Retrying {
		r.Status = Retrying
	}
}

// finish is for a job whose event needs no more than an acknowledgement.
func (r *Row) finish(status string) {
	r.Status = status
	r.IsCancelRequested = false
	if r.IsErased || !r.HasPeriod() {
		r.savedKey = ""
	}
	if status != Succeeded || !r.HasPeriod() {
		r.UniqueKey = ""
	}
}

// Cancel ends a job that isn't running, and asks a running one to stop. Either gives up its key at once, so that the job can be
// requested again.
func (r *Row) Cancel() bool {
	if r.IsFinished() {
		return false
	}
	if r.Status == Waiting { // there is no event to skip
		r.finish(Cancelled)
		return true
	}
	if r.Status != Running {
		r.Status = Cancelled
	} else if !r.IsCancelRequested {
		r.savedKey = r.UniqueKey
	}
	r.UniqueKey = ""
	r.IsCancelRequested = true
	return true
}

// Skip cancels a job whose event is being acknowledged or is gone. The reason may be empty.
func (r *Row) Skip(reason string) {
	r.abandonRun()
	r.finish(Cancelled)
	if reason != "" {
		r.Error = r.fitError(reason)
	}
}

// Erase removes the job's data, and cancels it.
func (r *Row) Erase() bool {
	if r.IsErased {
		return false
	}
	r.Cancel()
	r.IsErased = true
	r.UniqueKey = ""
	if r.Status != Running { // otherwise a twin has to wait for the handler
		r.savedKey = ""
	}
	r.Key = ""
	r.Args = ""
	r.Metadata = ""
	r.Error = ""
	r.Result = new(string)
	r.RunAt = min(r.RunAt, time.Now().UnixMicro()) // its scheduled event is gone, so the sweep needn't wait for it
	attempts := r.Attempts()
	for i := range attempts {
		attempts[i].Error = ""
	}
	r.setAttempts(attempts)
	return true
}

// Requeue makes a finished job wait for another delivery of its event, or for its batch if it has never had an event.
// It also ends the wait that WaitForBatch has begun.
func (r *Row) Requeue() bool {
	if !r.IsFinished() && r.Status != Waiting || r.IsErased {
		return false
	}
	r.WaitWithKey()
	if r.IsUnique && r.isFutureOccurrence() { // it would keep out earlier ones, and never come if the schedule changed
		r.UniqueKey = ""
	}
	if r.IsUnpublished() {
		r.Status = Waiting
	}
	r.Attempt = 0
	r.editLastAttempt(func(a *Attempt) {
		a.IsPaused = false
		a.IsLast = true
	})
	return true
}

// WaitForBatch makes a last job wait for its members again, and forgets its earlier run. Its event is being acknowledged.
func (r *Row) WaitForBatch(e *match.Event) {
	r.abandonRun()
	r.Locate(e)
	r.editLastAttempt(func(a *Attempt) { a.IsPaused = false })
	r.Status = Waiting
	r.Attempt = 0
	r.Version = 0
	r.Result = new(string)
}

// ClaimReplay chooses the one worker that replays the event of such a job, because a second replay would take the lease
// from its handler. The job stays waiting until it starts, so that another worker takes over if that one crashes.
func (r *Row) ClaimReplay(lastsFor time.Duration) bool {
	if r.Version != 0 && time.Since(time.UnixMicro(r.UpdatedAt)) < lastsFor {
		return false
	}
	r.Version = rand.Int64()
	return true
}

// WaitWithKey makes a job queued, and gives a unique one its key.
func (r *Row) WaitWithKey() {
	r.abandonRun()
	r.Status = Queued
	r.IsCancelRequested = false
	r.UniqueKey = r.wantedKey()
}

// Repeat is like Requeue, but forgets the earlier run, so that neither its result nor its late success counts. Pass the
// event's position, or zeros if it has yet to get one.
func (r *Row) Repeat(partition int, sequence int64) bool {
	if !r.Requeue() {
		return false
	}
	r.Version = rand.Int64()
	r.Partition = partition
	r.Sequence = sequence
	r.Result = new(string)
	r.Progress = new(string)
	return true
}

// Fate is what has become of a job's event in its group.
type Fate struct {
	Kind      FateKind
	Partition int
	Sequence  int64  // 0 if the event is scheduled or gone
	Reason    string // for Dead and Skipped
	IsInLog   bool   // for Handled and Skipped

	Until      time.Time // when a Scheduled or Delayed event is due, or the lease on one InFlight expires
	Consumer   string    // for InFlight
	Version    string    // for Scheduled
	IsPeriodic bool      // for Scheduled
}

// FateKind is a stage of an event. From Dead on, the event will not be delivered again.
type FateKind int

// The kinds of fate.
const (
	Unknown FateKind = iota
	Scheduled
	Due     // the event is on its way to a worker
	Delayed // it is waiting for a retry or a snooze
	InFlight
	Dead
	Handled
	Skipped
	Erased
	Gone
)

// Conclude finishes a job whose handler will not. The row must have been read before its fate, so that a run in between
// makes the swap fail. A job that is wrongly marked as failed isn't lost, because a failed job runs when its event is
// delivered.
func (r *Row) Conclude(f *Fate) bool {
	isWaiting := f.Kind == Due || f.Kind == Delayed
	if isWaiting && r.Status == Running && r.IsCancelRequested { // its worker is gone, and a twin may be waiting for it
		r.Skip("")
		r.IsCancelRequested = true
		return true
	}
	if f.Kind < Dead || r.IsFinished() && !r.IsCancelRequested {
		return false
	}
	isRequeued := r.Status == Queued && r.Attempt == 0 && r.Sequence > 0
	if f.Sequence > 0 {
		r.Partition = f.Partition
		r.Sequence = f.Sequence
	}
	switch {
	case f.Kind == Erased:
		r.Erase()
		r.Skip("")
	case f.Kind == Handled && r.Status != Cancelled && !isRequeued: // a handler has acknowledged it without the table
		r.finish(Succeeded)
	case r.IsCancelRequested:
		r.Skip("")
	case f.Kind == Handled:
		r.fail(notRedelivered)
	case f.Kind == Gone:
		r.fail(eventRemoved)
	case f.Kind == Skipped:
		r.fail(eventSkipped + f.Reason)
	default:
		r.fail(f.Reason)
	}
	return true
}

// The errors of jobs that fail without a dead letter. They are stored and recognized, so they can't change.
const (
	notRedelivered = "the job was to run again, but its event was not redelivered; retry it"
	eventRemoved   = "the job's event was removed before the job had finished"
	eventSkipped   = "the job's event ended before the job had finished: "
)

// HasFailedWithoutLetter reports whether the job has failed although there was no dead letter that anybody could discard.
func (r *Row) HasFailedWithoutLetter() bool {
	return r.Status == Failed && (r.Error == notRedelivered || r.Error == eventRemoved || strings.HasPrefix(r.Error, eventSkipped))
}

func (r *Row) fail(reason string) {
	r.abandonRun()
	r.finish(Failed)
	r.Error = r.fitError(reason)
}
