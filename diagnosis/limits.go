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

// This file finds the waits that somebody has asked for: paused keys, throttles, releases, rates and MaxConcurrent.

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
