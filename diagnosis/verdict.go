package diagnosis

import (
	"cmp"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
)

// This file decides the verdict, which says only whether a group's work is getting done and never depends on the
// findings. It builds on work.go (which events are due), progress.go (what was done) and growth.go (where the backlog
// is heading).

func (d *diagnosis) judgeWork() (Severity, string) {
	isStalled := d.isOverdue() && !d.getsWorkDone()
	switch {
	case len(d.rejected) > 0:
		return Critical, "Almost nothing is succeeding, and events are becoming dead letters."
	case isStalled && !d.hasFewFailing():
		return Critical, "Work is overdue, and almost none is getting done."
	case d.isRising:
		return Warning, "The backlog has been growing for at least 15 minutes."
	case len(d.badProcesses) > 0:
		return Warning, "The group is making progress, but some of its processes are failing."
	case isStalled || d.keepsFailing():
		return Warning, "Some events are not being completed."
	case d.isOverdue() && !d.hasEvidence && !d.hasProgressWithin(quietTime):
		return "", "There is not enough information to tell whether the group is making progress."
	case d.isOverdue():
		return "", "The group is behind, but making progress."
	case d.g.Paused != "":
		return "", "The group is paused, so its events are not being delivered."
	}
	return "", cmp.Or(d.describeStoppedPartitions(), "No work is overdue.")
}

func (d *diagnosis) isOverdue() bool {
	hasWork := d.work.due > 0 || d.work.late > 0
	switch {
	case !hasWork:
		return false
	case d.isBetweenDrains():
		return d.isDrainLate() || d.hasFruitlessDrain() && d.work.waited >= overdueAge
	case d.areConsumersGone():
		return true
	}
	return max(d.work.waited, d.work.late) >= overdueAge
}

func (d *diagnosis) getsWorkDone() bool {
	switch {
	case !d.hasConsumer():
		return false
	case d.hasProgressWithin(quietTime) && !d.isNextToNone():
		return true
	}
	return d.hasProgressingCall() || d.waitsForRate() || d.isUnobserved()
}

// hasFewFailing reports whether the consumers are making attempts and at most fewEvents events are stuck, counting
// those that wait behind a failed event.
func (d *diagnosis) hasFewFailing() bool {
	if d.isBetweenDrains() {
		return !d.isDrainLate() && d.countLeftByDrain() <= fewEvents
	}
	isTried := d.failed+d.g.PutOff > 0 || d.g.InFlight == d.work.due || d.calls.CountResults() > 0 || d.waitsAgain()
	due := d.work.due
	// A blocked key counts once, however many events are waiting behind it.
	if d.g.Config.StrictOrder && d.g.Config.Ordering == rheo.OrderingKey {
		due -= max(0, d.work.counts[afterFailure]-d.failed)
	}
	return d.hasConsumer() && isTried && due <= fewEvents && d.work.late < overdueAge
}

func (d *diagnosis) keepsFailing() bool {
	for _, e := range d.listFailing() {
		if d.Now.Sub(e.Timestamp) >= 2*normalAge {
			return true
		}
	}
	return d.countsShowRetries() || d.work.failedFor >= overdueAge && d.calls.Failed >= activity.SeveralFailures
}

// countsShowRetries infers repeated failures from the group's counts when its pending events were not read.
func (d *diagnosis) countsShowRetries() bool {
	return d.Pending == nil && d.failed > 0 && d.g.WaitingForTime > d.g.PutOff && d.work.failedFor >= 2*normalAge
}

// findBadProcesses returns the processes whose calls keep failing, provided that over 90% of calls succeed in the
// others.
func (d *diagnosis) findBadProcesses() (bad []rheo.ProcessInfo) {
	// Many events have been failing for minutes in every process that tried them, so no single process is to blame.
	if d.work.failedFor >= overdueAge && len(d.listFailing()) > fewEvents {
		return nil
	}
	var others activity.Report
	for _, p := range d.g.Processes {
		a := p.Activity
		switch {
		case a == nil:
		case a.FailedInRow > fewEvents, a.Failed > max(fewEvents, 2*(a.Succeeded+a.Continued)):
			bad = append(bad, p)
		default:
			others.Add((*activity.Report)(a))
		}
	}
	done := others.Succeeded + others.Continued
	if done <= 9*others.Failed || others.FailedInRow >= activity.SeveralFailures {
		return nil
	}
	// At the start of an outage, a process can look healthy only because its last heartbeat is older. To blame a
	// process, we require a success elsewhere well after its own last success.
	return slices.DeleteFunc(bad, func(p rheo.ProcessInfo) bool {
		return p.Activity.FailedInRow > fewEvents && others.LastProgress.Sub(p.Activity.LastProgress) < backlogAge
	})
}
