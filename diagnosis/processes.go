package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/wording"
)

func (d *diagnosis) nameProcesses(processes ...rheo.ProcessInfo) string {
	p := &processes[0]
	details := "started " + wording.Duration(p.LastSeen.Sub(p.StartedAt)+p.Idle) + " ago"
	if p.Build != "" {
		details = fmt.Sprintf("build %.60q, %s", p.Build, details)
	}
	name := fmt.Sprintf("process %.60q (%s)", p.Name, details)
	if len(processes) > 1 {
		name += " and " + wording.Count(len(processes)-1, "other")
	}
	return name
}

func (d *diagnosis) selectProcesses(isSelected func(rheo.ProcessInfo) bool) []rheo.ProcessInfo {
	return slices.DeleteFunc(slices.Clone(d.g.Processes), func(p rheo.ProcessInfo) bool { return !isSelected(p) })
}

func (d *diagnosis) checkProcesses() {
	if len(d.badProcesses) == 0 {
		return
	}
	first := &d.badProcesses[0]
	a := first.Activity
	f := Finding{
		Cause: ProcessFailing, Severity: Warning, Summary: "is failing in " + d.nameProcesses(d.badProcesses...),
		Detail: fmt.Sprintf("%s of its last %s calls have failed.", wording.Number(a.Failed), wording.Number(a.Failed+a.Succeeded+a.Continued)),
		Advice: "Stop it, or roll back its build. If the others have the same build, compare their settings and their network.",
	}
	if a.FailedInRow > fewEvents {
		f.Detail = "Its last " + wording.Number(a.FailedInRow) + " calls have failed."
	}
	f.Detail += " Calls are succeeding in other processes."
	if i := slices.IndexFunc(d.g.Holds, func(h rheo.Hold) bool { return h.Consumer == first.Name }); i >= 0 {
		f.Detail += " The error:"
		f.Error = d.g.Holds[i].Reason
	}
	d.add(f)
}

// describeLoneFailure names the process if only one of several has failed. In a quiet group, a single process may get
// all the work, so we can't conclude that the other processes would succeed.
func (d *diagnosis) describeLoneFailure() string {
	failing := d.selectProcesses(func(p rheo.ProcessInfo) bool { return p.Activity != nil && !p.Activity.LastFailure.IsZero() })
	if len(failing) != 1 || len(d.g.Processes) == 1 || d.calls.FailedInRow <= fewEvents || len(d.badProcesses) > 0 {
		return ""
	}
	return "All recent failures were in " + d.nameProcesses(failing...) + "."
}

const restartAdvice = "If the handler should not take this long, restart its process and give its calls a timeout. To see all calls:"

// checkCalls finds calls that take far longer than is usual in this group.
func (d *diagnosis) checkCalls() {
	if d.g.InFlight == 0 {
		return
	}
	f := Finding{Cause: OldEvent, Severity: Warning, Detail: d.describeOldestCall(), Advice: restartAdvice, Command: d.command("pending")}
	oldest := d.calls.OldestCall
	f.Summary = "has a call that has been running for " + wording.Duration(oldest)
	switch {
	case d.areHandlersStuck():
		f.Cause = HandlersStuck
		f.Summary = "has finished no event in the last " + wording.Duration(d.measureStandstill())
		f.Detail = joinSentences(f.Detail, d.describeWaiting())
		d.addObstacle(f)
	case d.calls.Hanging > 0:
		d.add(f)
	case oldest >= max(normalAge, 20*d.findUsualCall()) && d.findUsualCall() > 0:
		// If the event has waited longer than a call may take, and no backlog explains that, it has probably hung
		// before and the finding remains a warning.
		if d.work.waited < d.callLimit || d.hasBacklog() {
			f.Severity = Info
		}
		d.add(f)
	case !d.hasEvidence && d.work.waited >= oldAge && d.work.due == d.g.InFlight && !d.Trend.shrinks():
		f.Summary = "has not finished an event from " + wording.Duration(d.age) + " ago"
		d.add(f)
	}
}

func (d *diagnosis) areHandlersStuck() bool {
	if !d.hasEvidence {
		return d.hasBacklog() && d.Trend.Span > 0 && d.Trend.Finished == 0 && d.work.waited >= stuckAge
	}
	if d.hasProgressWithin(stuckAge) || d.calls.OldestCall < stuckAge {
		return false
	}
	if d.verdict == Critical {
		return true
	}
	isAnnounced := d.callLimit > activity.DefaultCallLimit && d.calls.Hanging == 0 && d.findUsualCall() == 0
	return d.g.Unfinished > d.calls.Running && d.calls.OldestCall > 3*d.findUsualCall() && !isAnnounced
}

// measureStandstill returns how long the group is known to have had work without finishing any.
func (d *diagnosis) measureStandstill() time.Duration {
	if !d.hasEvidence {
		return max(d.Trend.Span, d.measureBusyTime())
	}
	return min(d.Now.Sub(d.lastProgress), d.age, max(d.longestStay, d.calls.OldestCall))
}

// findUsualCall returns the median handler time of the last hour, or 0 if no call has returned.
func (d *diagnosis) findUsualCall() time.Duration {
	var times []time.Duration
	for i := range d.samples {
		if t := d.samples[i].HandlerTime; t > 0 {
			times = append(times, t)
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2]
}

func (d *diagnosis) describeOldestCall() string {
	c := &d.calls
	owners := d.selectProcesses(func(p rheo.ProcessInfo) bool {
		a := p.Activity
		return a != nil && a.OldestCall > 0 && a.OldestPartition == c.OldestPartition && a.OldestSequence == c.OldestSequence
	})
	if len(owners) == 0 {
		return wording.CountVerb(d.g.InFlight, "event", "is", "are") + " in flight."
	}
	event := fmt.Sprintf("sequence %d of partition %d", c.OldestSequence, c.OldestPartition)
	if e := d.OldestCall; e != nil {
		event = fmt.Sprintf("event %.60q", e.ID)
		if e.Key != "" {
			event += " with the key " + wording.QuoteKey(e.Key)
		}
	}
	return fmt.Sprintf("The oldest call has been running for %s. It is handling %s in %s.", wording.Duration(c.OldestCall), event, d.nameProcesses(owners[0]))
}

func (d *diagnosis) describeMissingEvidence() string {
	const consequence = ", so this relies on the store's counts."
	if unknown := d.selectProcesses(lacksActivity); len(unknown) > 0 {
		return "There are no handler statistics from " + d.nameProcesses(unknown...) + ", whose heartbeat is full" + consequence
	}
	if silent := d.selectProcesses(isSilent); len(silent) > 0 {
		return "The last heartbeat of " + d.nameProcesses(silent...) + " is " + wording.Duration(silent[0].Idle) + " old."
	}
	if d.hasConsumer() && !d.hasEvidence {
		return "There are no heartbeats" + consequence
	}
	return ""
}
