package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// areOthersSucceeding reports whether some events still succeed. Successes from before a circuit breaker opened don't
// count.
func (d *diagnosis) areOthersSucceeding() bool {
	if holds := d.listHolds(); len(holds) > 0 && d.lastProgress.Sub(reasons.MergeHolds(holds).Since()) < time.Second && d.hasEvidence {
		return false
	}
	return d.verdict != Critical && d.hasProgressWithin(stuckAge)
}

func (d *diagnosis) mayGiveUp() bool {
	if d.hasFinding(AllFailing) || d.hasFinding(ProcessFailing) {
		return false
	}
	return d.areOthersSucceeding() || len(d.g.Holds) == 0 && d.failed <= fewEvents && d.verdict != Critical
}

// listHolds returns the open circuit breakers that point to a failing key or type. It omits those that opened because
// calls were slow or because one process is broken.
func (d *diagnosis) listHolds() []rheo.Hold {
	return slices.DeleteFunc(slices.Clone(d.g.Holds), func(h rheo.Hold) bool {
		return h.Slow || slices.ContainsFunc(d.badProcesses, func(p rheo.ProcessInfo) bool { return p.Name == h.Consumer })
	})
}

func (d *diagnosis) isOutage() bool {
	hasHold := func(kind rheo.HoldKind) bool {
		return slices.ContainsFunc(d.listHolds(), func(h rheo.Hold) bool { return h.Kind == kind })
	}
	switch {
	case d.areOthersSucceeding():
		return false
	case hasHold(rheo.HoldEverything):
		return true
	case d.hasFruitlessDrain():
		return d.lastDrain().Failed > 0 && d.countLeftByDrain() > fewEvents
	case d.verdict == Critical:
		return d.calls.FailedInRow >= activity.SeveralFailures && d.failed > 1 && (d.calls.Failed > 0 || d.calls.Running > 0)
	}
	return d.calls.FailedInRow >= 2*fewEvents && d.failed > fewEvents && !hasHold(rheo.HoldKey)
}

func (d *diagnosis) checkOutage() {
	if len(d.rejected) > 0 && d.verdict == Critical {
		d.addObstacle(d.describeMassRejection())
		return
	}
	if !d.isOutage() {
		return
	}
	f := Finding{Cause: AllFailing, Severity: Warning, Summary: "is failing on all events"}
	d.adviseRetry(&f, listDistinctKeys(d.listFailed()))
	if d.hasProgressWithin(quietTime) && d.verdict == Critical {
		f.Summary = "is failing on nearly all events"
	}
	f.Detail = joinSentences(d.describeWaiting(), d.describeLastProgress())
	if last := d.lastDrain(); d.hasFruitlessDrain() {
		f.Detail += fmt.Sprintf(" In its last Drain run, %s failed or hit the deadline.", wording.Count(last.Failed, "call"))
	}
	f.Detail = joinSentences(f.Detail, d.describeLoneFailure())
	var intro string
	intro, f.Error = d.describeFailing(d.listFailed())
	if holds := reasons.MergeHolds(d.listHolds()); len(holds.List) > 0 && holds.List[0].Kind == rheo.HoldEverything {
		f.Summary = "has an open circuit breaker for " + holds.Subject()
		intro = "Its consumers are only sending probes, because events have been failing since " + d.formatTime(holds.Since()) + ":"
		if d.g.Paused != "" {
			intro = "Events have been failing since " + d.formatTime(holds.Since()) + ":"
		}
		f.Error = holds.List[0].Reason
	}
	f.Detail = joinSentences(f.Detail, intro)
	d.addObstacle(f)
}

func (d *diagnosis) checkHolds() {
	holds := reasons.MergeHolds(d.listHolds())
	if len(holds.List) == 0 || holds.List[0].Key+holds.List[0].Type == "" && d.hasFinding(AllFailing) {
		return
	}
	first := &holds.List[0]
	f := Finding{
		Cause: SomeFailing, Severity: Warning, Summary: "has an open circuit breaker for " + holds.Subject(),
		Detail: joinSentences(d.describeLastProgress(), "The affected events have been failing since "+d.formatTime(holds.Since())+":"),
		Error:  first.Reason,
	}
	var failed []*rheo.PendingEvent
	for i := range d.Pending {
		if e := &d.Pending[i]; e.LastError != "" && d.isHeld(e) {
			failed = append(failed, e)
		}
	}
	if len(failed) == 1 && !d.MorePending {
		f.Detail = joinSentences(fmt.Sprintf("Event %.60q keeps failing.", failed[0].ID), f.Detail)
	}
	d.adviseRetry(&f, listDistinctKeys(failed))
	if first.Kind == rheo.HoldEverything {
		f.Summary += fmt.Sprintf(" in process %.60q", first.Consumer)
	}
	d.addFor(d.work.counts[afterFailure], f)
}

func (d *diagnosis) isHeld(e *rheo.PendingEvent) bool {
	return slices.ContainsFunc(d.g.Holds, func(h rheo.Hold) bool {
		return !h.Slow && (h.Kind != rheo.HoldKey || h.Key == e.Key) && (h.Kind != rheo.HoldType || h.Type == e.Type)
	})
}

// checkRetries reports failing events that no earlier finding covers. Under StrictOrder it also reports events whose
// circuit breaker is open, because they never become dead letters and would block their keys indefinitely.
func (d *diagnosis) checkRetries() {
	omitsHeld := d.hasFinding(SomeFailing) && !d.g.Config.StrictOrder
	failing := d.listFailing()
	if len(failing) == 0 && !d.hasFinding(NoConsumer) && (d.verdict == Critical || d.keepsFailing()) {
		failing = d.listFailed()
	}
	if omitsHeld {
		failing = slices.DeleteFunc(failing, d.isHeld)
	}
	count := int64(len(failing))
	if !omitsHeld && (d.MorePending && count > 0 || d.countsShowRetries()) {
		count = max(count, d.failed)
	}
	if count <= 0 || d.hasFinding(AllFailing) {
		return
	}
	f := Finding{Cause: Retrying, Severity: Info, Summary: "keeps failing on " + wording.Count(count, "event")}
	if d.g.Config.StrictOrder {
		f.Cause = KeyBlocked
	}
	d.adviseRetry(&f, listDistinctKeys(failing))
	if d.keepsFailing() || slices.ContainsFunc(failing, func(e *rheo.PendingEvent) bool { return e.Until.Sub(d.Now) >= normalAge }) {
		f.Severity = Warning
	}
	f.Detail, f.Error = d.describeFailing(failing)
	if behind := d.describeBehindRetries(); behind != "" && !omitsHeld {
		f.Summary = "is stuck behind " + wording.Count(count, "event")
		f.Detail = joinSentences(behind, f.Detail)
	}
	f.Detail = joinSentences(d.describeLoneFailure(), f.Detail)
	d.addFor(d.work.counts[afterFailure], f)
}

func (d *diagnosis) describeBehindRetries() string {
	behind := d.work.counts[afterFailure] - d.g.WaitingForTime
	switch {
	case behind <= 0:
	case d.g.Config.Ordering == rheo.OrderingPartition:
		return wording.CountVerb(behind, "later event", "is waiting", "are waiting") + ", because this group handles each partition in order."
	case d.g.Config.Ordering == rheo.OrderingKey:
		return joinSentences(wording.CountVerb(behind, "later event", "is waiting for its key", "are waiting for their key")+".", d.describeLastProgress())
	}
	return ""
}

func (d *diagnosis) describeFailing(failing []*rheo.PendingEvent) (intro, reason string) {
	if len(failing) != 1 {
		errors := make([]string, len(failing))
		for i, e := range failing {
			errors[i] = e.LastError
		}
		intro, reason = describeReasons(errors)
		if d.MorePending && reason != "" {
			intro = joinSentences(describeSample(len(failing)), intro)
		}
		return intro, reason
	}
	e := failing[0]
	// We don't know how many attempts are left. A policy or a missing handler can replace the group's
	// MaxAttempts, and the store records neither.
	intro = fmt.Sprintf("Event %.60q failed on attempt %d", e.ID, e.Attempts)
	if wait := e.Until.Sub(d.Now); e.Consumer == "" && wait >= time.Second && !d.isPaused(e) {
		intro += " and is due for a retry in " + wording.Duration(wait)
	}
	return intro + ":", reasons.Headline(e.LastError)
}

func describeSample(events int) string {
	return "A sample of " + wording.Count(events, "event") + " was checked."
}

func describeLetters(letters []rheo.DeadLetter) (intro, reason string) {
	errors := make([]string, len(letters))
	for i := range letters {
		errors[i] = letters[i].Reason
	}
	return describeReasons(errors)
}

func describeReasons(errors []string) (intro, most string) {
	reasonOf := reasons.Group(slices.Values(errors))
	counts := make(map[string]int)
	for _, text := range errors {
		reason := reasonOf[text]
		counts[reason]++
		if counts[reason] > counts[most] {
			most = reason
		}
	}
	switch {
	case most == "":
		return "", ""
	case len(counts) == 1:
		return "The error:", most
	}
	return fmt.Sprintf("There are %d different errors. The most common one affects %s:", len(counts), wording.Count(counts[most], "event")), most
}

func (d *diagnosis) isOrdered() bool {
	return d.g.Config.Ordering == rheo.OrderingKey || d.g.Config.Ordering == rheo.OrderingPartition
}

func (d *diagnosis) checkDeadLetters() {
	if d.g.DeadLetters == 0 {
		return
	}
	total := max(d.g.DeadLetters, int64(len(d.DeadLetters))) // the list was read after the count, so it may be longer
	f := Finding{
		Cause: DeadLetters, Severity: Info, Summary: "has " + wording.Count(total, "dead letter"),
		Advice:  joinSentences(d.describeLetterPauses(), "Fix the cause, then redrive or discard them. To see them:"),
		Command: d.command("dead-letters"),
	}
	switch {
	case len(d.DeadLetters) > 0:
		f.Severity = Warning
		f.Summary += d.describeRecentLetters(total)
		f.Detail, f.Error = describeLetters(d.DeadLetters)
		if d.MoreDeadLetters {
			f.Detail = joinSentences(describeSample(len(d.DeadLetters)), f.Detail)
		}
	case !d.g.LastFailedAt.IsZero():
		f.Detail = "The most recent one is from " + d.formatTime(d.g.LastFailedAt) + "."
		if d.Now.Sub(d.g.LastFailedAt) < recently {
			f.Severity = Warning
		}
	}
	d.add(f)
}

func (d *diagnosis) describeRecentLetters(total int64) string {
	recent := wording.Number(len(d.DeadLetters))
	switch {
	case int64(len(d.DeadLetters)) == total:
		return " from the last 24 hours"
	case d.MoreDeadLetters:
		recent = "at least " + recent
	}
	return ", " + recent + " of them from the last 24 hours"
}

func (d *diagnosis) checkMissed() {
	if d.g.Missed == 0 {
		return
	}
	d.add(Finding{
		Cause: Missed, Severity: Info, Summary: "has missed " + wording.Count(d.g.Missed, "event"),
		Detail: "They were removed before it could read them.",
		Advice: "If the group must receive every event, raise the stream's AbandonedAfter, and do not delete events by hand.",
	})
}
