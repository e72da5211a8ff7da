package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

func (d *diagnosis) selectLimits(kind rheo.LimitKind) []rheo.Limit {
	return slices.DeleteFunc(slices.Clone(d.Limits), func(l rheo.Limit) bool { return l.Kind != kind })
}

func (d *diagnosis) checkKeyPauses() {
	if paused := d.selectLimits(rheo.LimitPause); len(paused) > 0 {
		d.add(d.describeKeyPauses(paused))
	}
}

func (d *diagnosis) describeKeyPauses(paused []rheo.Limit) Finding {
	first := d.chooseLimit(paused)
	f := Finding{
		Cause: KeyPaused, Severity: Warning, Summary: d.summarizeLimits(paused),
		Detail: joinSentences(fmt.Sprintf("The reason for %s is %.200q.", wording.QuoteKey(first.Key), first.Reason), d.describeKeyWaits(len(paused))),
		Advice: "To resume the key now:", Command: d.commandToResume(first.Key),
	}
	if first.Key == wording.ErasedKey {
		f.Detail = joinSentences("The key's name was erased, but its pause is still in effect.", d.describeKeyWaits(len(paused)))
		f.Advice = "To end the pause, pass the key that was erased:"
	}
	return f
}

func (d *diagnosis) commandToResume(key string) *Command {
	return d.command("group resume", "--key", reasons.KeyToResume(key))
}

// describeKeyWaits gives a count for the whole group, because the store does not count waiting events per key.
func (d *diagnosis) describeKeyWaits(paused int) string {
	switch {
	case d.g.Config.Ordering == rheo.OrderingPartition:
		return joinSentences(partitionsWait, d.describeUnfinished())
	case d.g.WaitingForKey > 0:
		return "In the whole group, " + wording.CountVerb(d.g.WaitingForKey, "event", "is waiting for its key", "are waiting for their key") + "."
	case d.g.Paused != "":
		return ""
	case paused > 1:
		return "Only the paused keys are affected."
	}
	return "Other keys are not affected."
}

func (d *diagnosis) isNoticeable(l rheo.Limit) bool {
	return d.age >= backlogAge || l.Until.Sub(d.Now) >= backlogAge
}

func (d *diagnosis) checkThrottles() {
	throttles := d.selectLimits(rheo.LimitThrottle)
	if !slices.ContainsFunc(throttles, d.isNoticeable) {
		return
	}
	first := d.chooseLimit(throttles)
	f := Finding{
		Cause: Throttled, Severity: Info, Summary: d.summarizeLimits(throttles),
		Detail: "A handler has asked to wait until " + d.formatTime(first.Until) + ".",
		Advice: "The throttle expires by itself. If the service is accepting requests again, you can end it now:", Command: d.command("group resume"),
	}
	if first.Key != "" {
		f.Command = d.commandToResume(first.Key)
	}
	repeated := d.work.counts[deferredAgain] + d.work.counts[lingering]
	if repeated > 0 {
		f.Detail = joinSentences(f.Detail+" "+d.describeWaiting(), d.describeLastProgress())
		f.Advice = "Find out why the service keeps refusing requests, and set a Rate or MaxConcurrent that it accepts. Then end the throttle:"
	}
	if first.Key == "" && d.g.Paused != "" { // the command would end the operator's pause as well
		f.Advice = "The throttle expires by itself, or when you resume the group."
		f.Command = nil
	}
	f.Detail = joinSentences(f.Detail, d.describeOtherKeys(throttles))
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
		Cause: Released, Severity: Info, Summary: "keeps postponing its events",
		Detail: joinSentences("Its handlers keep returning Release or a throttle. "+d.describeWaiting(), d.describeLastProgress()),
		Advice: "Find out what the handlers are waiting for. To see the events:", Command: d.command("pending"),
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
		Advice: "More processes will not help. If the downstream service allows it, raise the rate:",
	}
	limited := d.countQueued()
	switch {
	case d.g.Paused != "":
		return
	case isAtRate:
		rates = slices.Insert(rates, 0, rheo.Limit{Kind: rheo.LimitRate})
		f.Command = d.command("group set", "--rate", "RATE")
	case len(rates) > 0 && d.mayBeAtKeyRate():
		limited = min(limited, d.countKeyWaits())
		f.Command = d.command("group set", "--rate-per-key", "RATE")
	default:
		return
	}
	f.Summary = reasons.DescribeLimits(rates, &d.g.Config)
	f.Detail = joinSentences(f.Detail, d.describeOtherKeys(rates))
	if !d.mayAddLoad() {
		f.Advice = ""
		f.Command = nil
	}
	d.addLimit(limited, f)
}

// countKeyWaits returns how many events are waiting for their key. A store may count a key's whole queue as ready once
// its first event is due. We therefore include the ready events while handlers are idle, since they can't be waiting
// for a handler.
func (d *diagnosis) countKeyWaits() int64 {
	if d.hasEvidence && d.countHandlers() > 0 && !d.usesSlots(d.countHandlers()) {
		return d.g.WaitingForKey + d.g.Ready
	}
	return d.g.WaitingForKey
}

func (d *diagnosis) checkConcurrency() {
	limit := d.g.Config.MaxConcurrent
	handlers := 0
	for i := range d.g.Processes {
		handlers += cmp.Or(d.g.Processes[i].Concurrency, 2*limit) // a receiver has no concurrency limit
	}
	if handlers < limit || !d.usesSlots(limit) || !d.hasBacklog() || d.hasFinding(PoolFull) || d.verdict == Critical {
		return
	}
	f := Finding{
		Cause: ConcurrencyLimited, Severity: Info, Summary: "has reached its limit of " + wording.Count(limit, "concurrent call"),
		Detail: joinSentences(d.describeWaiting(), d.describeLoad()),
	}
	if d.mayAddLoad() && d.hasWorkForMore(limit) {
		f.Advice = "More processes will not help. Make the handler faster, or raise the limit if the downstream service allows it:"
		if handlers == limit {
			f.Advice = "Make the handler faster. Or, if the downstream service allows it, raise Concurrency and then raise the limit:"
		}
		f.Command = d.command("group set", "--max-concurrent", strconv.Itoa(2*limit))
	}
	d.addLimit(d.countQueued(), f)
}

// measureRateUse returns the throughput as a fraction of the rate limit. isKnown is false if the limit allows too few
// events in the measured period to tell.
func (d *diagnosis) measureRateUse(rate rheo.Rate) (share float64, isKnown bool) {
	if rate.Events <= 0 || rate.Per <= 0 {
		return 0, true
	}
	perSecond := float64(rate.Events) / rate.Per.Seconds()
	return d.measureThroughput() / perSecond, perSecond*d.Trend.Span.Seconds() >= fewEvents
}

// mayBeAtKeyRate reports whether RatePerKey could be the bottleneck. We rule it out if the whole group's throughput is
// below one key's limit, or if the store is too slow to reach that limit.
func (d *diagnosis) mayBeAtKeyRate() bool {
	rate := d.g.Config.RatePerKey
	share, isKnown := d.measureRateUse(rate)
	isStoreSlower := d.isStoreSlow() && d.calls.StoreLatency*time.Duration(rate.Events) > rate.Per
	return !isStoreSlower && (!isKnown || share >= usedShare)
}

// isAtRate reports whether the group's rate limit is holding events back. The store reports the limit as exhausted for
// a moment after every event, even if slow handlers use only half of it, so we go by the throughput when we know it.
func (d *diagnosis) isAtRate() bool {
	share, isKnown := d.measureRateUse(d.g.Config.Rate)
	switch {
	case d.usesSlots(d.countHandlers()) && share < 0.95: // the handlers are the bottleneck
		return false
	case isKnown:
		return d.hasBacklog() && share >= usedShare
	case d.isDrainStarting(): // a Drain job always hits the limit when it starts
		return false
	}
	return slices.ContainsFunc(d.selectLimits(rheo.LimitRate), func(l rheo.Limit) bool { return l.Key == "" && d.isNoticeable(l) })
}
