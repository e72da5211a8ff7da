package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
)

// forgottenAfter is how long an idle group can go without a consumer before we warn about it.
const forgottenAfter = 10 * time.Minute

func (d *diagnosis) checkPosition() {
	i := slices.IndexFunc(d.g.Partitions, func(p rheo.PartitionInfo) bool { return p.Frontier > p.Last })
	if i < 0 {
		return
	}
	p := &d.g.Partitions[i]
	seek := d.command("group seek")
	seek.Args = append(seek.Args, "TIME")
	d.addObstacle(Finding{
		Cause: BeyondEnd, Severity: Critical,
		Summary: fmt.Sprintf("is at sequence %d of partition %d, which ends at %d", p.Frontier, p.Partition, p.Last),
		Detail:  "It may skip new events until the log reaches that sequence.",
		Advice:  "Move it to a time before the first event that it has skipped:", Command: seek,
	})
}

func (d *diagnosis) checkPause() {
	if d.g.Paused == "" {
		return
	}
	summary := "is paused"
	if !d.g.PausedUntil.IsZero() {
		summary += " until " + d.formatTime(d.g.PausedUntil)
	}
	d.addObstacle(Finding{
		Cause: Paused, Severity: Warning, Summary: summary,
		Detail: fmt.Sprintf("The reason is %.200q. %s", d.g.Paused, d.describeWaiting()),
		Advice: "To resume it now:", Command: d.command("group resume"),
	})
}

func (d *diagnosis) checkConsumers() {
	f := Finding{
		Cause: NoConsumer, Severity: Info, Summary: "has no consumer", Detail: d.describeWaiting(),
		Advice: "Start its processes. If they are running, check that they use this store, and look in their logs for an error from Run.",
	}
	hasWork := d.work.due > 0 || d.work.late > 0
	if hasWork {
		f.Severity = Warning
	}
	switch {
	case d.g.Paused != "": // an autoscaler may have stopped the consumers
		return
	case len(d.g.Processes) > 0 && len(d.selectProcesses(isSilent)) == len(d.g.Processes):
		f.Summary = "may have lost its consumers"
		f.Advice = "Check that its processes are running. If they are, look in their logs for store errors or a full connection pool."
	case d.hasConsumer(), d.isBetweenDrains() && !d.isDrainLate():
		return
	case d.isBetweenDrains():
		f.Summary = "has missed a Drain run"
		f.Detail = fmt.Sprintf("The last run started %s ago, and the next was expected at %s. %s",
			wording.Duration(d.Now.Sub(d.lastDrain().Began)), d.formatTime(d.findNextDrain()), f.Detail)
		f.Advice = "Start its job. If the job is running, look in its log for an error from Drain."
	case d.g.Idle >= normalAge:
		f.Detail = "It has had none for " + wording.Duration(d.g.Idle) + ". " + f.Detail
		if d.g.Idle >= forgottenAfter && d.g.Unfinished == 0 && d.Schedule.Next.IsZero() {
			f.Severity = Warning
			f.Advice += " If nobody needs the group, delete it."
		}
	}
	d.addObstacle(f)
}

func (d *diagnosis) isDisplaced() bool {
	return slices.ContainsFunc(d.g.Processes, func(p rheo.ProcessInfo) bool { return p.IsDisplaced })
}

// checkPriorities reports a job queue's class whose backlog is behind the jobs of other classes.
func (d *diagnosis) checkPriorities() {
	if !d.isDisplaced() || d.work.counts[forHandler] == 0 || d.work.waited < stuckAge || len(d.obstacles) > 0 {
		return
	}
	d.addObstacle(Finding{
		Cause: Backlog, Severity: Info, Summary: "is sharing its workers with jobs of other priorities",
		Detail: "Those are using all the workers that it doesn't have. " + d.describeWaiting(),
		Advice: "To finish sooner, start more processes or raise Concurrency. If these jobs need workers of their own, give them their own queue.",
	})
}

func (d *diagnosis) checkFetches() {
	isIdle := d.g.InFlight == 0 && d.Now.Sub(d.calls.LastCall()) >= stuckAge && !d.hasProgressWithin(stuckAge)
	hasWork := d.g.Claimable > 0 && d.work.counts[forHandler] > 0 && d.work.waited >= stuckAge
	isLimited := d.waitsForRate() || len(d.selectLimits(rheo.LimitRate)) > 0 || d.isDisplaced()
	if !d.hasConsumer() || d.isDrainStarting() || !isIdle || !hasWork || d.isUnobserved() || isLimited || d.hasFinding(NoConsumer) {
		return
	}
	d.addObstacle(Finding{
		Cause: NotFetching, Severity: Warning, Summary: "is not fetching events",
		Detail: "Its consumers are running, but have no events in flight. " + d.describeWaiting(),
		Advice: "Check their logs for store errors. If they set ConsumerOptions.Partitions, make sure that every partition has a consumer.",
	})
}

func (d *diagnosis) checkSchedule() {
	if d.work.late < normalAge || !d.hasConsumer() {
		return
	}
	f := Finding{
		Cause: ScheduleLate, Severity: Warning, Summary: "is not receiving its scheduled events", Detail: d.describeWaiting(),
		Advice: "Its consumers should append them. Check their logs for store errors, such as a missing permission.",
	}
	if d.work.due == 0 {
		d.addObstacle(f)
	} else {
		d.add(f)
	}
}

func (d *diagnosis) checkBlocked() {
	i := slices.IndexFunc(d.g.Partitions, func(p rheo.PartitionInfo) bool { return p.Blocked != "" })
	if i < 0 {
		return
	}
	p := &d.g.Partitions[i]
	d.addObstacle(Finding{
		Cause: Blocked, Severity: Critical, Summary: fmt.Sprintf("is blocked in partition %d", p.Partition),
		Detail: "It receives no new events from that partition: " + p.Blocked + ".",
		Advice: "Restart the process that is not finishing its events, or fix the handler. To see the events:", Command: d.command("pending"),
	})
}
