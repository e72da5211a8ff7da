package jobstest_test

import (
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This is the model of TestRandomModel: what the comments of package jobs promise, as plain functions without a database.
// It trusts the events underneath, so a delivery's attempt number, for example, is an input.

// randomPlace is where a job's event is.
type randomPlace string

const (
	randomNowhere   randomPlace = "nowhere"   // the last job of a batch has yet to be published
	randomScheduled randomPlace = "scheduled" // an hour ahead
	randomDue       randomPlace = "due"
	randomLeased    randomPlace = "leased"
	randomDelayed   randomPlace = "delayed" // for an hour
	randomDead      randomPlace = "dead"
	randomAcked     randomPlace = "acknowledged"
	randomRemoved   randomPlace = "removed" // erased, or cancelled while it was scheduled
)

// randomAnyError stands for an error whose text Rheo chooses.
const randomAnyError = "*"

// randomRecord is the part of a job that goes with its row.
type randomRecord struct {
	hasRow       bool
	status       jobs.Status
	attempt      int // negative if nothing is promised
	failure      string
	result       string
	attempts     []randomAttempt
	isCancelling bool
	// awaitsSkip is true for a cancelled job whose event has yet to be skipped. If that event has been dead or removed
	// since, a consumer may have noticed in the background, which mayBeSwept says.
	awaitsSkip, mayBeSwept bool
	latestRun              *randomHandler // the only one that may end the job
	isMember               bool           // a row that a redelivery has added again isn't
	hasWonPeriod           bool           // no twin had the key at its latest success
}

type randomAttempt struct {
	number           int
	process, failure string
	hasReturned      bool
	isPaused         bool
}

type randomJob struct {
	randomRecord
	id          string
	event       rheo.Event
	args        randomArgs
	isInserted  bool
	isUnique    bool
	hasPeriod   bool // which doesn't end during the test
	isLater     bool // its RunAt is an hour ahead
	isErased    bool
	runs        int // counts its starts and retries
	place       randomPlace
	lease       *randomLeasedEvent
	priority    jobs.Priority
	last        *randomJob // of its batch
	members     []*randomJob
	isPublished bool // set only for a last job
}

func (j *randomJob) isFinished() bool {
	return j.status == jobs.Succeeded || j.status == jobs.Failed || j.status == jobs.Cancelled
}

func (j *randomJob) isEventUnfinished() bool {
	return slices.Contains([]randomPlace{randomScheduled, randomDue, randomLeased, randomDelayed}, j.place)
}

// isVisible reports whether Admin.Get and PlanCancel can find the job. An inserted one is forgotten with its row.
func (j *randomJob) isVisible() bool { return j.hasRow || !j.isInserted && j.isEventUnfinished() }

func (j *randomJob) moveTo(place randomPlace) {
	j.place = place
	if j.awaitsSkip && !j.isEventUnfinished() {
		j.mayBeSwept = true
	}
}

func (j *randomJob) lastAttempt() *randomAttempt { return &j.attempts[len(j.attempts)-1] }

// keepText returns what the job may keep of a text.
func (j *randomJob) keepText(text string) string {
	if j.isErased {
		return ""
	}
	return text
}

func (j *randomJob) abandonRun() {
	if j.status == jobs.Running {
		j.lastAttempt().failure = j.keepText(randomAnyError)
	}
}

func (j *randomJob) finish(status jobs.Status) {
	j.status = status
	j.isCancelling = false
	j.awaitsSkip = false
	j.mayBeSwept = false
}

func (j *randomJob) start(number int, process string) {
	j.abandonRun()
	j.status = jobs.Running
	j.attempt = number
	j.latestRun = nil
	j.runs++
	if len(j.attempts) > 0 && j.lastAttempt().isPaused && j.lastAttempt().number == number {
		j.lastAttempt().isPaused = false
		j.lastAttempt().process = process
		return
	}
	const maxAttempts = 25
	j.attempts = append(j.attempts, randomAttempt{number: number, process: process})
	j.attempts = j.attempts[max(0, len(j.attempts)-maxAttempts):]
}

// randomOutcome is how a run ends, unless its job is being cancelled.
type randomOutcome struct {
	status        jobs.Status
	failure       string
	isInterrupted bool
	result        *string
}

// end applies the outcome of the job's latest run.
func (j *randomJob) end(o randomOutcome) {
	isLate := j.status != jobs.Running
	if isLate && o.status != jobs.Succeeded {
		return
	}
	last := j.lastAttempt()
	last.hasReturned = true
	last.failure = j.keepText(o.failure)
	if o.isInterrupted {
		last.failure = j.keepText(randomAnyError)
	}
	if o.failure != "" {
		j.failure = j.keepText(o.failure)
	}
	if isLate { // the verdict's error goes too
		j.attempt = last.number
		j.failure = ""
		for _, a := range j.attempts {
			if a.failure != "" {
				j.failure = a.failure
			}
		}
	}
	if o.result != nil {
		j.result = j.keepText(*o.result)
	}
	if j.isCancelling && o.status != jobs.Succeeded {
		o.status = jobs.Cancelled
	}
	last.isPaused = o.status == jobs.Queued && !o.isInterrupted
	j.finish(o.status)
}

// cancel reports whether the job was unfinished.
func (j *randomJob) cancel() bool {
	if !j.isVisible() || j.isFinished() {
		return false
	}
	j.hasRow = true
	if j.status == jobs.Waiting {
		j.finish(jobs.Cancelled)
		return true
	}
	if j.status == jobs.Running {
		j.isCancelling = true
		return true
	}
	j.status = jobs.Cancelled
	j.awaitsSkip = true
	j.moveTo(j.place)
	return true
}

func (j *randomJob) erase() {
	if j.isEventUnfinished() && j.place != randomScheduled { // a row keeps a worker from starting it
		j.hasRow = true
	}
	if j.hasRow {
		j.cancel()
	}
	j.isErased = true
	j.failure = ""
	j.result = ""
	for i := range j.attempts {
		j.attempts[i].failure = ""
	}
	j.moveTo(randomRemoved)
}

// conclude is the verdict on an unfinished job whose event is a dead letter.
func (j *randomJob) conclude() {
	if !j.hasRow || j.isFinished() {
		return
	}
	j.abandonRun()
	if j.isCancelling {
		j.finish(jobs.Cancelled)
		return
	}
	j.finish(jobs.Failed)
	j.failure = randomAnyError
}

func (j *randomJob) countMembers() (counts jobs.Batch) {
	for _, member := range j.members {
		switch {
		case !member.isMember:
		case member.status == jobs.Failed && member.isEventUnfinished():
			counts.Unfinished++
		default:
			randomCount(&counts, member.status)
		}
	}
	return counts
}

// countRows is what a consumer that the queue hasn't made goes by when it publishes a last job.
func (j *randomJob) countRows() (counts jobs.Batch) {
	for _, member := range j.members {
		if member.isMember {
			randomCount(&counts, member.status)
		}
	}
	return counts
}

func randomCount(counts *jobs.Batch, status jobs.Status) {
	switch status {
	case jobs.Succeeded:
		counts.Succeeded++
	case jobs.Failed:
		counts.Failed++
	case jobs.Cancelled:
		counts.Cancelled++
	default:
		counts.Unfinished++
	}
}

// isUnpublished is also true for a last job that was cancelled or erased while it was waiting.
func (j *randomJob) isUnpublished() bool { return j.members != nil && !j.isPublished }

func (j *randomJob) isReady() bool {
	return j.status == jobs.Waiting && j.countMembers().Unfinished == 0
}

// publish gives a waiting job its event, or has that redelivered if the job has had to wait again.
func (j *randomJob) publish() {
	j.place = randomDue
	if !j.isPublished {
		j.status = jobs.Queued
		j.isPublished = true
		j.event = jobs.WithBatch(j.event, j.countRows())
	}
}

// isAwaited reports whether the job's row must stay, because the last job of its batch may still count it.
func (j *randomJob) isAwaited() bool {
	last := j.last
	return j.isMember && last.hasRow && (last.isUnpublished() || !last.isFinished() || last.status == jobs.Failed)
}

// mustCount reports whether a delivery begins with a count of the job's members.
func (j *randomJob) mustCount(progress string) bool {
	isOver := j.status == jobs.Succeeded || j.status == jobs.Cancelled || j.isCancelling || j.isErased
	isNextStep := progress != "" && j.attempt > 0 && !j.isFinished()
	return j.isPublished && j.hasRow && !isOver && !isNextStep
}

// takeCounts gives a last job the current counts, unless some members are gone.
func (j *randomJob) takeCounts() {
	if !slices.ContainsFunc(j.members, func(member *randomJob) bool { return !member.isMember }) {
		j.event = jobs.WithBatch(j.event, j.countMembers())
	}
}

func (j *randomJob) waitAgain() {
	j.abandonRun()
	j.status = jobs.Waiting
	j.attempt = 0
	j.runs++
	j.result = ""
	j.latestRun = nil
	if len(j.attempts) > 0 {
		j.lastAttempt().isPaused = false
	}
}

type randomModel struct{ jobs []*randomJob }

func (m *randomModel) filter(keep func(*randomJob) bool) (kept []*randomJob) {
	for _, j := range m.jobs {
		if keep(j) {
			kept = append(kept, j)
		}
	}
	return kept
}

// keepsKey reports whether the job keeps out its twins although it has finished.
func (j *randomJob) keepsKey() bool {
	return j.status == jobs.Succeeded && j.hasWonPeriod && !j.isErased
}

// noteSuccess must be called before a job succeeds.
func (m *randomModel) noteSuccess(j *randomJob) {
	j.hasWonPeriod = j.hasPeriod && m.findTwin(j, false) == nil
}

// findTwin returns the job with j's type and key that is being cancelled, or the one that holds the key.
func (m *randomModel) findTwin(j *randomJob, isCancelling bool) *randomJob {
	for _, other := range m.jobs {
		hasSameKey := j.isUnique && other.isUnique && other.event.Type == j.event.Type && other.event.Key == j.event.Key
		if other != j && hasSameKey && other.hasRow && (!other.isFinished() || other.keepsKey()) && other.isCancelling == isCancelling {
			return other
		}
	}
	return nil
}

// requeue makes a finished job wait again, unless it has a twin.
func (m *randomModel) requeue(j *randomJob) bool {
	if m.findTwin(j, false) != nil {
		return false
	}
	j.finish(jobs.Queued)
	if j.place == randomNowhere {
		j.status = jobs.Waiting
	}
	j.attempt = 0
	if len(j.attempts) > 0 {
		j.lastAttempt().isPaused = false
	}
	return true
}

// randomReaction is what the table's handler does with a delivery.
type randomReaction string

const (
	randomRuns    randomReaction = "runs the job"
	randomSkips   randomReaction = "acknowledges the event"
	randomWaits   randomReaction = "releases the event"
	randomRefuses randomReaction = "fails the event"
)

func (m *randomModel) react(j *randomJob, d *rheo.Delivery, process string) randomReaction {
	if j.mustCount(d.Progress) {
		if j.countMembers().Unfinished == 0 {
			j.takeCounts()
		} else {
			j.waitAgain()
			if j.countRows().Unfinished == 0 {
				return randomWaits
			}
			return randomSkips
		}
	}
	if j.isPublished && !j.hasRow {
		j.event = jobs.WithBatch(j.event, jobs.BatchOf(d.Event))
	}
	twin := m.findTwin(j, false)
	if !j.hasRow {
		j.hasRow = true
		j.attempt = -1
		if twin != nil {
			j.finish(jobs.Cancelled)
			j.failure = twin.id
		}
	}
	switch {
	case j.status == jobs.Succeeded:
		return randomSkips
	case j.isErased && (j.status == jobs.Running || j.status == jobs.Failed): // the erasure has ended the lease
		return randomWaits
	case j.status == jobs.Cancelled, j.isCancelling, j.isErased:
		j.abandonRun()
		j.finish(jobs.Cancelled)
		return randomSkips
	case j.status == jobs.Failed && twin != nil:
		return randomRefuses
	case j.status == jobs.Failed:
		j.status = jobs.Queued
	}
	if m.findTwin(j, true) != nil {
		return randomWaits
	}
	j.start(d.Attempt, process)
	return randomRuns
}
