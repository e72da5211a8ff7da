package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// This file finds what keeps events from their handlers: a wrong position, a pause, no consumer, a blocked partition, or a limit.

const (
	// normalAge is how long an event may wait for a process to start, or for a retry to succeed.
	normalAge = time.Minute
	// forgottenAfter is how long a group with nothing to do may have no consumer.
	forgottenAfter = 10 * time.Minute
)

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
		Detail:  "It can skip new events up to there.",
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
		Advice: "Start its processes. If they run, check that they use this store, and look for the error of Run in their log.",
	}
	hasWork := d.work.due > 0 || d.work.late > 0
	if hasWork {
		f.Severity = Warning
	}
	switch {
	case d.g.Paused != "": // an autoscaler may stop them
		return
	case len(d.g.Processes) > 0 && len(d.selectProcesses(isSilent)) == len(d.g.Processes):
		f.Summary = "may have lost its consumers"
	case d.hasConsumer(), d.isBetweenDrains() && !d.isDrainLate():
		return
	case d.isBetweenDrains():
		f.Summary = "has missed a run of Drain"
		f.Detail = fmt.Sprintf("The last run began %s ago, and the next was expected at %s. %s",
			wording.Duration(d.Now.Sub(d.lastDrain().Began)), d.formatTime(d.findNextDrain()), f.Detail)
		f.Advice = "Start its job. If that runs, look for the error of Drain in its log."
	case d.g.Idle >= normalAge:
		f.Detail = "It has had none for " + wording.Duration(d.g.Idle) + ". " + f.Detail
		if d.g.Idle >= forgottenAfter && d.g.Unfinished == 0 && d.Schedule.Next.IsZero() {
			f.Severity = Warning
			f.Advice += " If nobody needs the group, delete it."
		}
	}
	d.addObstacle(f)
}

func (d *diagnosis) checkFetches() {
	isIdle := d.g.InFlight == 0 && d.Now.Sub(d.calls.LastCall()) >= stuckAge && !d.hasProgressWithin(stuckAge)
	hasWork := d.g.Claimable > 0 && d.work.counts[forHandler] > 0 && d.work.waited >= stuckAge
	isLimited := d.waitsForRate() || len(d.selectLimits(rheo.LimitRate)) > 0
	if !d.hasConsumer() || !isIdle || !hasWork || d.isUnobserved() || isLimited || d.hasFinding(NoConsumer) {
		return
	}
	d.addObstacle(Finding{
		Cause: NotFetching, Severity: Warning, Summary: "fetches no events",
		Detail: "Its consumers run, but have none in flight. " + d.describeWaiting(),
		Advice: "Look for errors of the store in their log. If they set ConsumerOptions.Partitions, run each partition somewhere.",
	})
}

func (d *diagnosis) checkSchedule() {
	if d.work.late < normalAge || !d.hasConsumer() {
		return
	}
	f := Finding{
		Cause: ScheduleLate, Severity: Warning, Summary: "does not get its scheduled events", Detail: d.describeWaiting(),
		Advice: "Its consumers should append them. Look for errors of the store in their log, such as a missing permission.",
	}
	if d.work.due == 0 {
		d.addObstacle(f)
	} else {
		d.add(f)
	}
}

func (d *diagnosis) describeWaiting() string {
	if d.work.late == 0 {
		return d.describeUnfinished()
	}
	scheduled := "A scheduled event has been due for " + wording.Duration(d.work.late) + "."
	if d.g.Unfinished == d.g.InFlight {
		return scheduled
	}
	return d.describeUnfinished() + " " + scheduled
}

// describeLastProgress returns "" if that is not known.
func (d *diagnosis) describeLastProgress() string {
	switch {
	case !d.hasEvidence || d.lastProgress.IsZero():
		return ""
	case d.doOthersGoOn():
		return "Other events go on."
	}
	return "The last known success was " + wording.Duration(d.Now.Sub(d.lastProgress)) + " ago."
}

func (d *diagnosis) describeUnfinished() string {
	waiting := d.g.Unfinished - d.g.InFlight
	if waiting <= 0 {
		return "No event waits."
	}
	text := wording.CountVerb(waiting, "event", "waits", "wait")
	if d.age < time.Second {
		return text + "."
	}
	return text + ", and the oldest happened " + wording.Duration(d.age) + " ago."
}

func (d *diagnosis) checkBlocked() {
	i := slices.IndexFunc(d.g.Partitions, func(p rheo.PartitionInfo) bool { return p.Blocked != "" })
	if i < 0 {
		return
	}
	p := &d.g.Partitions[i]
	d.addObstacle(Finding{
		Cause: Blocked, Severity: Critical, Summary: fmt.Sprintf("is blocked in partition %d", p.Partition),
		Detail: "It gets no new events there: " + p.Blocked + ".",
		Advice: "Restart a process that does not finish its events, or fix the handler. To see the events:", Command: d.command("pending"),
	})
}

func (d *diagnosis) selectLimits(kind rheo.LimitKind) []rheo.Limit {
	return slices.DeleteFunc(slices.Clone(d.Limits), func(l rheo.Limit) bool { return l.Kind != kind })
}

func (d *diagnosis) checkKeyPauses() {
	if paused := d.selectLimits(rheo.LimitPause); len(paused) > 0 {
		d.add(d.describeKeyPauses(paused))
	}
}

func (d *diagnosis) describeKeyPauses(paused []rheo.Limit) Finding {
	first := &paused[0]
	f := Finding{
		Cause: KeyPaused, Severity: Warning, Summary: reasons.DescribeLimits(paused, &d.g.Config),
		Detail: fmt.Sprintf("The reason for %.60q is %.200q. %s", first.Key, first.Reason, d.describeKeyWaits()),
		Advice: "To resume the key now:", Command: d.commandToResume(first.Key),
	}
	if first.Key == wording.ErasedKey {
		f.Detail = "An erasure has removed the name of the key, but has not ended its pause. " + d.describeKeyWaits()
		f.Advice = "To end the pause, pass the key that was erased:"
	}
	return f
}

// commandToResume has a placeholder for an erased key, because only the operator knows its name.
func (d *diagnosis) commandToResume(key string) *Command {
	if key == wording.ErasedKey {
		key = "KEY"
	}
	return d.command("group resume", "--key", key)
}

// describeKeyWaits speaks of the group, because the store does not count the events of each key.
func (d *diagnosis) describeKeyWaits() string {
	if d.g.WaitingForKey == 0 {
		return "The pause concerns no other key."
	}
	return "In the whole group, " + wording.CountVerb(d.g.WaitingForKey, "event", "waits for its key", "wait for their key") + "."
}

// isNoticeable reports whether a limit makes events wait for longer than a busy group does anyway.
func (d *diagnosis) isNoticeable(l rheo.Limit) bool {
	return d.age >= backlogAge || l.Until.Sub(d.Now) >= backlogAge
}

func (d *diagnosis) checkThrottles() {
	throttles := d.selectLimits(rheo.LimitThrottle)
	if !slices.ContainsFunc(throttles, d.isNoticeable) {
		return
	}
	first := &throttles[0] // that of the group, or else the longest
	f := Finding{
		Cause: Throttled, Severity: Info, Summary: reasons.DescribeLimits(throttles, &d.g.Config),
		Detail: "A handler has asked to wait until " + d.formatTime(first.Until) + ".",
		Advice: "The wait ends by itself. If the service takes requests again, end it now:", Command: d.command("group resume"),
	}
	if first.Key != "" {
		f.Command = d.commandToResume(first.Key)
	}
	repeated := d.work.counts[deferredAgain] + d.work.counts[lingering]
	if repeated > 0 {
		f.Detail = joinSentences(f.Detail+" "+d.describeWaiting(), d.describeLastProgress())
		f.Advice = "Find out why the service keeps refusing, and set a Rate or MaxConcurrent that it allows. Then end the wait:"
	}
	if d.waitsAgain() {
		f.Severity = Warning
	}
	d.addFor(repeated, f)
}

func (d *diagnosis) checkReleases() {
	repeated := d.work.counts[deferredAgain] + d.work.counts[lingering]
	if d.waitsAgain() {
		repeated = d.work.due
	}
	isNoticeable := d.waitsAgain() || repeated > fewEvents && d.Timeline.LongestWait > 0 && d.g.PutOff > 0
	if repeated == 0 || !isNoticeable || d.hasFinding(Throttled) && d.g.PutOff == 0 {
		return
	}
	f := Finding{
		Cause: Released, Severity: Info, Summary: "puts its events off again and again",
		Detail: joinSentences("Its handlers return Release or a throttle. "+d.describeWaiting(), d.describeLastProgress()),
		Advice: "Find out what the handlers wait for. To see the events:", Command: d.command("pending"),
	}
	if d.waitsAgain() {
		f.Severity = Warning
	}
	d.addFor(repeated, f)
}

func (d *diagnosis) checkRates() {
	isAtRate := d.isAtRate()
	rates := slices.DeleteFunc(d.selectLimits(rheo.LimitRate), func(l rheo.Limit) bool {
		return l.Key == "" || !d.isNoticeable(l) || d.countKeyWaits() == 0 && !isAtRate
	})
	f := Finding{
		Cause: RateLimited, Severity: Info, Detail: d.describeWaiting(),
		Advice: "More processes do not help with that. If the service allows it, raise the rate:",
	}
	limited := d.countQueued()
	switch {
	case d.g.Paused != "":
		return
	case isAtRate:
		rates = slices.Insert(rates, 0, rheo.Limit{Kind: rheo.LimitRate})
		f.Command = d.command("group set", "--rate", "RATE")
	case len(rates) > 0:
		limited = min(limited, d.countKeyWaits())
		f.Command = d.command("group set", "--rate-per-key", "RATE")
	default:
		return
	}
	f.Summary = reasons.DescribeLimits(rates, &d.g.Config)
	d.addLimit(limited, f)
}

// countKeyWaits returns the events that wait for their key. A store may count a key's whole queue as ready when it has
// its turn. But if the handlers are idle half of the time, no event waits for them.
func (d *diagnosis) countKeyWaits() int64 {
	available := time.Duration(d.countHandlers()) * d.calls.Span
	worked := time.Duration(d.calls.CountResults()) * d.calls.HandlerTime
	if d.hasEvidence && worked < available/2 && d.calls.OldestCall < stuckAge {
		return d.g.WaitingForKey + d.g.Ready
	}
	return d.g.WaitingForKey
}

// addLimit adds a cause that makes a group slow, but cannot stop it.
func (d *diagnosis) addLimit(events int64, f Finding) {
	if d.verdict == Critical {
		events = 0
	}
	d.addFor(events, f)
}

func (d *diagnosis) checkConcurrency() {
	limit := d.g.Config.MaxConcurrent
	handlers := 0
	for i := range d.g.Processes {
		handlers += cmp.Or(d.g.Processes[i].Concurrency, limit) // a receiver takes any number
	}
	isUsed := 2*max(d.g.InFlight, d.calls.Running) >= int64(limit)
	if limit <= 0 || handlers < limit || !isUsed || !d.hasBacklog() || len(d.obstacles) > 0 && d.verdict == Critical {
		return
	}
	d.addLimit(d.countQueued(), Finding{
		Cause: ConcurrencyLimited, Severity: Info, Summary: "waits for its limit of " + wording.Count(limit, "concurrent call"),
		Detail:  joinSentences(d.describeWaiting(), d.describeHandlerTime()),
		Advice:  "More processes do not help with that. Make the handler faster. Or, if the service allows it, raise the limit:",
		Command: d.command("group set", "--max-concurrent", strconv.Itoa(2*limit)),
	})
}

// isAtRate reports whether the rate of the whole group is what its events wait for. A rate is used up for a moment after each event, also
// if slow handlers reach only half of it. So the trend decides if it is long enough for that.
func (d *diagnosis) isAtRate() bool {
	const usedShare = 0.8
	rate := d.g.Config.Rate
	if rate.Events <= 0 || rate.Per <= 0 {
		return false
	}
	if allowed := float64(rate.Events) * d.Trend.Span.Seconds() / rate.Per.Seconds(); allowed >= fewEvents {
		return d.hasBacklog() && float64(d.Trend.Finished) >= usedShare*allowed
	}
	return slices.ContainsFunc(d.selectLimits(rheo.LimitRate), func(l rheo.Limit) bool { return l.Key == "" && d.isNoticeable(l) })
}
