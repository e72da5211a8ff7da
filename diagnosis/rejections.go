package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/internal/wording"
)

// The store counts a dead letter as finished, so a group that rejects every event has no backlog. This file recognizes
// such a group by comparing the times of its dead letters with the successes that its handlers report.

// rejectionMemory is how long a group stays critical after its last dead letter, if no more events arrive.
const rejectionMemory = 15 * time.Minute

// reasonGivenUp is stored in dead letters, and must equal ledger.ReasonGivenUp.
const reasonGivenUp = "given up by hand"

// countRecentResults counts the calls of the last two to three minutes, or of the last run of a Drain job.
func (d *diagnosis) countRecentResults() (done, failed int64) {
	if d.isBetweenDrains() {
		return d.lastDrain().Done, d.lastDrain().Failed
	}
	return d.calls.Succeeded + d.calls.Continued, d.calls.Failed
}

// lastSuccess is like lastProgress, but ignores the store's counts, which treat dead letters as finished.
func (d *diagnosis) lastSuccess() time.Time {
	return timing.Later(d.g.CreatedAt, timing.Later(d.Timeline.LastProgress, d.calls.LastProgress))
}

func (d *diagnosis) rejectionHorizon() time.Time {
	if d.isRunByDrains() {
		return d.lastDrain().Began.Add(-rejectionMemory)
	}
	return d.Now.Add(-rejectionMemory)
}

// mayRejectAll reports whether the group may be rejecting nearly all events, in which case we must read its dead
// letters to reach a verdict.
func (d *diagnosis) mayRejectAll() bool {
	areCallsKnown := d.hasEvidence || d.isRunByDrains()
	hasCalled := d.lastCall().After(d.rejectionHorizon())
	if d.g.DeadLetters <= fewEvents || d.g.Paused != "" || !areCallsKnown || !hasCalled {
		return false
	}
	hasLongJob := d.calls.OldestCall >= stuckAge && d.hasProgressingCall()
	return !hasLongJob && (d.Now.Sub(d.lastSuccess()) >= overdueAge || d.hasRareSuccesses())
}

func (d *diagnosis) hasRareSuccesses() bool {
	done, failed := d.countRecentResults()
	return done > 0 && failed > nextToNone*done
}

// findMassRejection returns the recent dead letters if almost nothing has succeeded for five minutes, or else nil.
func (d *diagnosis) findMassRejection() []rheo.DeadLetter {
	if !d.mayRejectAll() {
		return nil
	}
	done, _ := d.countRecentResults()
	hasRareSuccesses := d.hasRareSuccesses()
	since := d.lastSuccess()
	if hasRareSuccesses {
		since = d.rejectionHorizon()
	}
	letters := d.listRejectedSince(since)
	if len(letters) <= fewEvents || letters[0].FailedAt.Before(d.rejectionHorizon()) {
		return nil
	}
	count := int64(len(letters))
	began := letters[len(letters)-1].FailedAt
	if d.MoreDeadLetters && 2*len(letters) >= len(d.DeadLetters) { // the rejections predate the sample
		count = d.g.DeadLetters
		began = timing.Later(since, d.g.CreatedAt)
	}
	if hasRareSuccesses && !d.hasFilter() { // heartbeats don't cover the full five minutes
		done = max(done, d.trendOver(overdueAge).Finished-count)
	}
	if d.Now.Sub(began) < overdueAge || hasRareSuccesses && count <= nextToNone*done {
		return nil
	}
	return letters
}

// listRejectedSince returns the dead letters that handlers have caused since the given time. It leaves out events that
// an operator gave up on, which can carry a handler's error as their reason. We recognize those by timing: either no
// handler was rejecting events then, or the number of waiting events fell by at least one for every two new dead
// letters.
func (d *diagnosis) listRejectedSince(since time.Time) []rheo.DeadLetter {
	perSample := make(map[int]int64)
	for i := range d.DeadLetters {
		perSample[d.findSampleAfter(d.DeadLetters[i].FailedAt)]++
	}
	lastRejection := timing.Later(d.Timeline.LastRejection, d.calls.LastRejection)
	lastSettled := lastRejection.Add(2*time.Second + 2*d.calls.StoreLatency)
	haveRejectionsEnded := d.Now.Sub(lastSettled) >= stuckAge
	return slices.DeleteFunc(slices.Clone(d.DeadLetters), func(l rheo.DeadLetter) bool {
		switch {
		case l.FailedAt.Before(since), l.Attempts == 0, l.Reason == reasonGivenUp:
			return true
		case l.Attempts == d.g.Config.MaxAttempts:
			return false
		case haveRejectionsEnded && l.FailedAt.After(lastSettled):
			return true
		}
		i := d.findSampleAfter(l.FailedAt)
		return i > 0 && 2*(d.samples[i-1].Retrying-d.samples[i].Retrying) >= perSample[i] && !d.isRejectingNow()
	})
}

func (d *diagnosis) lastCall() time.Time {
	return timing.Later(d.Timeline.LastCall, d.calls.LastCall())
}

func (d *diagnosis) isRejectingNow() bool {
	return d.failed == 0 && d.countQueued() > fewEvents && d.calls.Failed > fewEvents
}

func (d *diagnosis) findSampleAfter(at time.Time) int {
	i, _ := slices.BinarySearchFunc(d.samples, at, func(s rheo.Sample, at time.Time) int { return s.At.Compare(at) })
	return min(i, len(d.samples)-1)
}

func (d *diagnosis) describeMassRejection() Finding {
	f := Finding{
		Cause: AllFailing, Severity: Critical, Summary: "is dead-lettering nearly every event",
		Advice:  joinSentences(d.describeLetterPauses(), "Fix the handler or roll back the last deploy, then redrive the dead letters:"),
		Command: d.command("redrive"),
	}
	first := d.rejected[len(d.rejected)-1].FailedAt
	f.Detail, f.Error = describeLetters(d.rejected)
	count := fmt.Sprintf("At least %s have become dead letters since %s.", wording.Count(len(d.rejected), "event"), d.formatTime(first))
	f.Detail = joinSentences(count, f.Detail)
	return f
}
