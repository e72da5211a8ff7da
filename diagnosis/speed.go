package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/wording"
)

// This file judges a group's speed. A busy group always has unfinished events, so their number alone says nothing:
// 5,000 events take one group a tenth of a second and another a day. They count as a backlog if they take more than
// five seconds.

// Outlook says where a backlog is heading.
type Outlook struct {
	// Arriving and Finishing are rates in events per second, measured over Span. Both include the events that the
	// group's filter skips.
	Arriving  float64       `json:"arriving"`
	Finishing float64       `json:"finishing"`
	Span      time.Duration `json:"span"`
	Grows     bool          `json:"grows"`
	// SuccessRate is the group's present [rheo.Sample].SuccessRate, which leaves out skipped events. It is nil for a
	// group without a filter.
	SuccessRate *float64 `json:"success_rate,omitempty"`
	// DoneAt is when the backlog will be cleared at these rates. It is zero unless the backlog is shrinking.
	DoneAt time.Time `json:"done_at,omitzero"`
	// Text summarizes the outlook in a sentence.
	Text string `json:"text"`
}

// NeedsTrend reports whether the findings depend on a trend that the state lacks. If so, read the group again after a
// few seconds.
func (s *State) NeedsTrend() bool {
	d := newDiagnosis(s)
	return s.Trend.Span == 0 && len(s.missing) == 0 && d.hasConsumer() && s.Group.Paused == "" && (d.hasBacklog() || d.isOverdue() && d.isUnobserved())
}

// countQueued returns how many events would finish sooner with faster handlers or a higher limit.
func (d *diagnosis) countQueued() int64 { return d.work.counts[forHandler] }

func (d *diagnosis) hasBacklog() bool {
	queued := d.countQueued()
	if d.isQuicklyFinished(queued) || d.work.age < backlogAge || d.isBetweenDrains() {
		return false
	}
	// With only a few queued events, make sure that they are really old. They may have just arrived, while d.age comes
	// from an event that is waiting for something else, such as a retry.
	return queued >= fewEvents || d.age >= normalAge && queued > d.Trend.Arrived && queued == d.g.Unfinished-d.g.InFlight
}

// isQuicklyFinished reports whether the group can finish the queued events within backlogAge. Events that a filter
// skips inflate the trend, so we use the handlers' throughput for events that have already matched the filter.
func (d *diagnosis) isQuicklyFinished(queued int64) bool {
	reached := queued - d.work.backlogNotReached
	if d.hasFilter() && reached >= fewEvents && float64(reached) > d.measureThroughput()*backlogAge.Seconds() {
		return false
	}
	return float64(queued) <= d.Trend.perSecond(d.Trend.Finished)*backlogAge.Seconds()
}

func (d *diagnosis) showsThatItKeepsUp() bool {
	const justArrived = 2 * time.Second
	onlySkips := d.hasFilter() && d.g.InFlight+d.g.Retrying > 0 && !d.hasProgressWithin(trendSpan)
	switch {
	case d.age < justArrived, d.Trend.Finished > 0 && !d.Trend.grows() && !onlySkips:
		return true
	case d.isBetweenDrains():
		return d.countLeftByDrain() <= fewEvents
	}
	return d.countQueued() == 0 && (d.g.Retrying <= fewEvents || d.hasProgressWithin(quietTime))
}

func (d *diagnosis) checkPools() {
	starved := slices.DeleteFunc(slices.Clone(d.g.Processes), func(p rheo.ProcessInfo) bool { return p.FullPool.Size == 0 })
	if len(starved) == 0 || !d.hasBacklog() && d.verdict == "" {
		return
	}
	worst := slices.MaxFunc(starved, func(a, b rheo.ProcessInfo) int { return a.FullPool.NeededSize - b.FullPool.NeededSize })
	where := fmt.Sprintf("process %.60q", worst.Name)
	if len(starved) > 1 {
		where += " and " + wording.Count(len(starved)-1, "other")
	}
	pool := worst.FullPool
	d.addLimit(d.countQueued(), Finding{
		Cause: PoolFull, Severity: Info, Summary: "has a full connection pool",
		Detail: fmt.Sprintf("In %s, queries are waiting for a pool of %s. %s", where, wording.Count(pool.Size, "connection"), d.describeWaiting()),
		Advice: fmt.Sprintf("Raise %s to %d, or as far as the database allows. If that is not enough, make the transactions shorter.",
			pool.Setting, pool.NeededSize),
	})
}

func (d *diagnosis) checkStore() {
	isExplained := slices.ContainsFunc(limitCauses, d.hasFinding) || d.usesSlots(d.countHandlers()) || d.usesProcessRates()
	if isExplained || !d.isStoreSlow() || !d.hasBacklog() {
		return
	}
	d.addLimit(d.countQueued(), Finding{
		Cause: StoreSlow, Severity: Info, Summary: "is held up by a slow store",
		Detail: joinSentences(d.describeWaiting(), d.describeLoad()),
		Advice: "Check the database's load and locks, and the network latency to it.",
	})
}

// checkSpeed reports a backlog. If an earlier check has found the main cause, advice about speed would mislead, so we
// report the backlog only if it deserves a warning or is dominated by one key.
func (d *diagnosis) checkSpeed() {
	if !d.hasBacklog() && !d.isRising && d.describeSlowHolds() == "" {
		return
	}
	if !d.hasBacklog() && d.hasFinding(KeyBlocked) { // the growth is behind a blocked key, not a slow handler
		return
	}
	f := Finding{
		Cause: Backlog, Severity: Info, Summary: "has a backlog",
		Detail: joinSentences(d.describeWaiting(), d.describeLoad(), d.describeSlowHolds()),
	}
	purpose := "If it does not shrink, "
	switch {
	case d.isRising, d.Trend.grows():
		f.Cause = FallingBehind
		f.Summary = "is falling behind"
		purpose = "To catch up, "
	case d.Trend.shrinks():
		f.Summary = "is catching up"
		purpose = "To finish sooner, "
	case d.work.waited >= overdueAge:
		f.Summary = "is " + wording.Duration(d.work.waited) + " behind"
	}
	if remedy := d.chooseRemedy(); remedy != "" {
		f.Advice = purpose + remedy
	}
	if d.isRising && d.verdict != Critical && (len(d.obstacles) == 0 || !slices.Contains(limitCauses, d.obstacles[0])) {
		f.Severity = Warning
	}
	key, share := d.findBusiestKey()
	if key != "" {
		f.Detail += fmt.Sprintf(" In a sample, the key %s has about %.0f%% of the backlog.", wording.QuoteKey(key), 100*share)
	}
	switch {
	case len(d.obstacles) > 0 && key == "" && f.Severity == Info:
		return
	case len(d.obstacles) > 0, d.verdict == Critical:
		f.Advice = "Deal with the other findings first."
	case key != "" && d.canLimitKeys() && d.usesSlots(d.countHandlers()):
		f.Advice = joinSentences(f.Advice, "To let other keys overtake this one:")
		f.Command = d.command("group set", "--max-per-key", strconv.Itoa(max(1, d.countHandlers()/2)))
	case key != "" && d.idlesForKeyOrder() && d.g.HasDefaultOrdering:
		f.Advice = joinSentences(f.Advice, "If the events of a key need no order, OrderingNone lets the idle handlers share them:")
		f.Command = d.command("group set", "--ordering", "none")
	case key != "" && d.idlesForKeyOrder(): // after the command, a program that names the ordering would fail to start
		f.Advice = joinSentences(f.Advice, "If the events of a key need no order, change the program and the group to OrderingNone.")
	}
	d.add(f)
}

// A finding with one of limitCauses already becomes a warning when the backlog grows, so FallingBehind stays
// informational.
var limitCauses = []Cause{RateLimited, ConcurrencyLimited, Throttled, PoolFull}

// chooseRemedy returns advice for clearing the backlog, or "" if no measurement identifies the bottleneck.
func (d *diagnosis) chooseRemedy() string {
	handlers := d.countHandlers()
	switch {
	case !d.mayAddLoad(), slices.ContainsFunc(limitCauses, d.hasFinding), d.hasFinding(StoreSlow):
		return ""
	case d.isRunByDrains():
		return "run its job more often or for longer."
	case !d.hasBacklog():
		return ""
	case d.usesProcessRates():
		return "raise ConsumerOptions.RateLimit if the downstream service allows it."
	case d.usesSlots(handlers) && d.hasWorkForMore(handlers):
		return "start more processes, raise Concurrency, or make the handler faster."
	case d.usesSlots(handlers):
		return "make the handler faster."
	case d.isBoundByOrder() && d.usesSlots(d.g.Config.MaxPerKey):
		return "raise MaxPerKey or make the handler faster. More processes will not help, because most events are waiting for their key."
	case d.isBoundByOrder() && d.usesSlots(1):
		return "make the handler faster. More processes will not help, because most events are waiting for earlier ones in their key or partition."
	}
	return ""
}

func (d *diagnosis) describeSlowHolds() string {
	slow := slices.DeleteFunc(slices.Clone(d.g.Holds), func(h rheo.Hold) bool { return !h.Slow })
	if len(slow) == 0 {
		return ""
	}
	return "Calls are slow for " + reasons.MergeHolds(slow).Subject() + ", so they only get a share of the handlers."
}

func (d *diagnosis) findBusiestKey() (busiest string, share float64) {
	if 2*d.work.counts[onPurpose] > d.g.Unfinished || len(d.NotReached)+len(d.Pending) < 2*fewEvents {
		return "", 0
	}
	shares := d.estimateKeyShares()
	keys := slices.SortedFunc(maps.Keys(shares), func(a, b string) int { return cmp.Compare(shares[b], shares[a]) })
	share = shares[keys[0]]
	if 3*share < 1 || len(keys) > 1 && share < 2*shares[keys[1]] {
		return "", 0
	}
	return keys[0], share
}

func (d *diagnosis) estimateKeyShares() map[string]float64 {
	shares := make(map[string]float64)
	notReached := float64(d.g.NotReached) / float64(d.g.Unfinished)
	for i := range d.NotReached {
		shares[d.NotReached[i].Key] += notReached / float64(len(d.NotReached))
	}
	for i := range d.Pending {
		shares[d.Pending[i].Key] += (1 - notReached) / float64(len(d.Pending))
	}
	return shares
}

// canLimitKeys reports whether MaxPerKey is worth suggesting: the group must be unordered, and have no limit that
// already schedules keys round-robin.
func (d *diagnosis) canLimitKeys() bool {
	c := &d.g.Config
	return c.Ordering == rheo.OrderingNone && max(c.MaxPerKey, c.MaxConcurrent, c.Rate.Events, c.RatePerKey.Events) <= 0
}

// idlesForKeyOrder reports whether handlers are idle because the events have to wait for earlier ones with their key.
func (d *diagnosis) idlesForKeyOrder() bool {
	c := &d.g.Config
	hasIdleHandlers := d.usesSlots(1) && !d.usesSlots(d.countHandlers())
	return c.Ordering == rheo.OrderingKey && !c.StrictOrder && d.mayAddLoad() && d.isBoundByOrder() && hasIdleHandlers
}

// isBoundByOrder reports whether ordering or MaxPerKey would leave an additional process with little to do.
func (d *diagnosis) isBoundByOrder() bool {
	if d.g.Config.Ordering == rheo.OrderingPartition {
		return d.g.Claimable == 0
	}
	c := &d.g.Config
	limitsKeys := c.Ordering == rheo.OrderingKey || c.MaxPerKey > 0
	hasKeys := d.estimateKeyShares()[""] < 0.5 // events without a key never wait for each other
	return limitsKeys && hasKeys && d.g.WaitingForKey-d.work.counts[onPurpose] > d.g.NotReached+d.g.Ready
}

func (d *diagnosis) describeOutlook() *Outlook {
	t := d.Trend
	queued := d.countQueued()
	if t.Span == 0 || !d.hasBacklog() {
		return nil
	}
	o := &Outlook{Arriving: t.perSecond(t.Arrived), Finishing: t.perSecond(t.Finished), Span: t.Span, Grows: t.grows()}
	o.SuccessRate = d.samples[len(d.samples)-1].SuccessRate
	rates := fmt.Sprintf("In the last %s, %s arrived and %s were finished",
		wording.Duration(t.Span), wording.Rate(o.Arriving), wording.Rate(o.Finishing))
	link := ", so"
	if o.SuccessRate != nil {
		rates = "The handlers are finishing " + wording.Rate(*o.SuccessRate)
		link = ", and"
	} else if d.hasFilter() && t.Finished > 0 {
		rates += " or skipped by the filter"
	}
	switch {
	case o.Grows:
		o.Text = rates + link + " the backlog is growing by " + wording.Rate(o.Arriving-o.Finishing) + "."
	case t.shrinks():
		left := max(t.timeFor(queued), time.Second)
		o.DoneAt = d.Now.Add(left)
		o.Text = rates + link + " the backlog should clear in " + wording.Duration(left) + "."
	case t.Arrived+t.Finished < fewEvents && t.Finished > 0:
		o.Text = rates + ". That is too few events to predict when the backlog will clear."
	default:
		o.Text = rates + link + " the backlog is not shrinking."
	}
	return o
}
