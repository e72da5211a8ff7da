package diagnosis

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// Some unfinished events are waiting on purpose, because an operator has paused them or a handler has postponed them
// once, and they must not count as overdue. The store does not count them separately, so this file classifies a sample
// of the pending events and extrapolates to the group's counts.

// waitKind says why an event is waiting. An event that is queued behind another in its key or partition inherits that
// event's kind.
type waitKind int

const (
	forHandler waitKind = iota
	afterFailure
	onPurpose
	// lingering means that the event is postponed, but too old for this to be the first time. Age alone doesn't prove
	// that it is stuck, so it counts toward the backlog but is not overdue.
	lingering
	// deferredAgain means that handlers keep postponing the event without making progress.
	deferredAgain
	waitKinds // the number of kinds
)

type work struct {
	counts [waitKinds]int64 // excludes events in flight
	due    int64            // unfinished events that are neither onPurpose nor lingering
	// The parts of GroupInfo.NotReached and GroupInfo.Retrying that are not waiting on purpose.
	backlogNotReached, backlogRetrying int64

	age       time.Duration // age of the oldest event in the backlog, by its timestamp
	waited    time.Duration // how long the oldest due event has waited
	failedFor time.Duration // how long the oldest event delayed by a failure has waited
	late      time.Duration // how long a scheduled event has been due
}

func takeShare(n, part, whole int64) int64 {
	if whole <= 0 {
		return n
	}
	return int64(float64(n)*float64(part)/float64(whole) + 0.5)
}

// countAwaitingRetry returns how many events are waiting after a failure or an expired lease.
func countAwaitingRetry(g *rheo.GroupInfo) int64 { return g.Retrying - g.Behind - g.PutOff }

// countFailed returns how many unfinished events have failed. It includes the sampled retries that are in flight, so
// that the count doesn't dip during each attempt.
func (s *State) countFailed() int64 {
	failed := countAwaitingRetry(&s.Group)
	for i := range s.Pending {
		e := &s.Pending[i]
		if e.Consumer != "" && e.LastError != "" {
			failed++
		}
	}
	return failed
}

func (d *diagnosis) measureWork() (w work) {
	g := d.g
	if g.Paused != "" {
		return w
	}
	if d.Schedule.Late >= backlogAge {
		w.late = d.Schedule.Late
	}
	classified := d.classifyPending()
	w.counts = d.splitRetrying(&classified)
	w.backlogRetrying = g.Retrying - w.counts[onPurpose]
	skipped := d.countLikelySkipped()
	if skipped == 0 {
		d.addNotReached(&w, &classified)
	}
	unfinished := g.Unfinished - skipped
	w.due = unfinished - w.counts[onPurpose] - w.counts[lingering]

	w.age = d.age
	w.waited = d.age
	if w.due < unfinished && d.Pending != nil { // the oldest event may be waiting on purpose
		w.waited = max(classified.ages[forHandler], classified.ages[afterFailure], classified.ages[deferredAgain], d.measureNotReachedAge())
		if d.MorePending && w.due > fewEvents {
			w.waited = max(w.waited, d.calls.OldestCall, min(d.age, d.calls.LastCall().Sub(d.lastProgress)))
		}
		w.age = max(w.waited, classified.ages[lingering])
	}
	w.waited = min(w.waited, d.longestStay)
	w.failedFor = min(classified.ages[afterFailure], d.longestStay)
	if d.Pending == nil && w.counts[afterFailure] > w.counts[forHandler] && w.due == unfinished {
		w.failedFor = w.waited
	}
	return w
}

func (d *diagnosis) addNotReached(w *work, classified *classifiedEvents) {
	for i := range d.g.Partitions {
		p := &d.g.Partitions[i]
		kind := d.classifyNotReached(p, classified)
		w.counts[kind] += p.NotReached
		if kind != onPurpose {
			w.backlogNotReached += p.NotReached
		}
	}
}

// countLikelySkipped returns how many unread events the group's type filter will probably skip. A store may skip them
// only once per second, so even a healthy group always has some. They don't count as work as long as the group's cursor
// keeps up.
func (d *diagnosis) countLikelySkipped() int64 {
	keepsUp := float64(d.g.NotReached) <= d.Trend.perSecond(d.Trend.Finished)*backlogAge.Seconds()
	if len(d.g.Config.Filter.Types) == 0 || !d.hasConsumer() || !keepsUp {
		return 0
	}
	return d.g.NotReached
}

// measureLongestStay returns the time since the group was last idle or paused. No event can have waited longer than
// that, even if its timestamp is much older, as it is after an import or a replay.
func (d *diagnosis) measureLongestStay() time.Duration {
	for i := len(d.samples) - 2; i >= 0; i-- {
		s := &d.samples[i]
		if s.Unfinished > 0 && !s.IsPaused {
			continue
		}
		next := d.samples[i+1].At
		if d.calls.IsAtWork() && next.Sub(s.At) > time.Minute { // an idle group records no samples
			return d.Now.Sub(next) + time.Minute
		}
		return d.Now.Sub(s.At)
	}
	return d.age
}

// estimateOldestStay estimates how long ago the oldest unfinished event was appended, from its sequence number. It
// assumes that each partition gets a constant share of the events, so the result can be far too low for an idle
// partition and must not decide whether work is overdue.
func (d *diagnosis) estimateOldestStay() time.Duration {
	appended := d.samples[len(d.samples)-1].Appended
	before := appended // the stream's length when that event was appended
	for i := range d.g.Partitions {
		p := &d.g.Partitions[i]
		before = min(before, takeShare(appended, p.Frontier, p.Last))
	}
	for i := len(d.samples) - 2; i >= 0; i-- {
		if d.samples[i].Appended <= before {
			return d.Now.Sub(d.samples[i].At)
		}
	}
	return d.Now.Sub(d.g.CreatedAt)
}

func (d *diagnosis) measureNotReachedAge() (age time.Duration) {
	for i := range d.NotReached {
		age = max(age, d.Now.Sub(d.NotReached[i].Timestamp))
	}
	return age
}

// A lane identifies a key or a partition whose events are handled in order.
type lane struct {
	partition int
	key       string
}

type classifiedEvents struct {
	counts [waitKinds]int64
	total  int64
	ages   [waitKinds]time.Duration
	lanes  map[lane]waitKind
}

func (d *diagnosis) classifyPending() classifiedEvents {
	classified := classifiedEvents{lanes: make(map[lane]waitKind)}
	limits := make(map[string]rheo.LimitKind)
	for _, l := range d.Limits {
		limits[l.Key] = l.Kind
	}
	ordering := d.g.Config.Ordering
	pending := slices.Concat(d.Pending, d.laterPending)
	for i := range pending {
		e := &pending[i]
		l := lane{partition: e.Partition}
		if ordering == rheo.OrderingKey {
			l.key = e.Key
		}
		kind, isBehind := classified.lanes[l]
		if !isBehind {
			kind = d.classifyEvent(e, limits[e.Key])
		}
		// d.laterPending has gaps, so this event may be queued behind an event that we didn't read.
		if !isBehind && i >= len(d.Pending) && kind == forHandler && e.Consumer == "" {
			kind = d.guessBehind()
		}
		if ordering == rheo.OrderingPartition || l.key != "" {
			classified.lanes[l] = kind
		}
		classified.ages[kind] = max(classified.ages[kind], d.Now.Sub(e.Timestamp))
		if e.Consumer == "" {
			classified.counts[kind]++
			classified.total++
		}
	}
	return classified
}

// classifyEvent returns why an event is waiting. limit is the limit on the event's key, or empty if we know of none.
func (d *diagnosis) classifyEvent(e *rheo.PendingEvent, limit rheo.LimitKind) waitKind {
	age := d.Now.Sub(e.Timestamp)
	isDelayed := e.Consumer == "" && e.Until.After(d.Now)
	switch {
	case limit == rheo.LimitPause:
		return onPurpose
	case limit == rheo.LimitThrottle, d.isThrottled():
		return d.classifyWait(age)
	case e.Attempts > 0 && (isDelayed || e.Attempts >= severalAttempts && e.Progress == ""):
		return afterFailure
	case isDelayed:
		return d.classifyDelay(age)
	case e.Consumer == "" && (d.MoreLimits || d.Limits == nil):
		return d.guessKeyWait()
	}
	return forHandler
}

func (d *diagnosis) isThrottled() bool {
	isOfGroup := func(l rheo.Limit) bool { return l.Key == "" && l.Kind == rheo.LimitThrottle }
	return !d.g.ThrottledUntil.IsZero() || slices.ContainsFunc(d.Limits[:min(1, len(d.Limits))], isOfGroup)
}

// classifyWait classifies an event of the given age that a handler has postponed with a release or a throttle.
func (d *diagnosis) classifyWait(age time.Duration) waitKind {
	longest := d.Timeline.LongestWait
	// If a process exits before recording a sample, the delays that its handlers requested are unknown, so assume a
	// long delay.
	if !d.hasEvidence || longest == 0 && len(d.g.Holds) == 0 {
		longest = max(longest, oldAge)
	}
	switch {
	case d.waitsAgain():
		return deferredAgain
	case min(age, d.likelyStay) > longest+overdueAge:
		return lingering
	}
	return onPurpose
}

// classifyDelay classifies an event that was released with a delay. Either its handler asked for that, or the circuit
// breaker deferred it because similar events are failing or slow.
func (d *diagnosis) classifyDelay(age time.Duration) waitKind {
	if d.Timeline.LongestWait == 0 && d.failed > 0 || d.calls.FailedInRow > 2*fewEvents && d.calls.Failed > fewEvents {
		return afterFailure
	}
	if d.Timeline.LongestWait == 0 && d.calls.OldestCall >= time.Second && d.calls.Progressing > 0 {
		return forHandler
	}
	return d.classifyWait(age)
}

// guessKeyWait classifies an event when we don't know whether its key is paused or throttled.
func (d *diagnosis) guessKeyWait() waitKind {
	hasKind := func(kind rheo.LimitKind) bool {
		return slices.ContainsFunc(d.Limits, func(l rheo.Limit) bool { return l.Kind == kind })
	}
	switch {
	case hasKind(rheo.LimitPause), d.g.HasLimits && d.Limits == nil:
		return onPurpose
	case hasKind(rheo.LimitThrottle):
		return d.classifyWait(d.age)
	}
	return forHandler
}

// guessBehind classifies queued events when we don't know which event they are queued behind.
func (d *diagnosis) guessBehind() waitKind {
	kind := forHandler
	if d.Pending == nil {
		kind = d.guessKeyWait()
	}
	switch {
	case kind != forHandler || !d.isOrdered():
		return kind
	case d.g.PutOff > 0:
		return d.classifyDelay(d.age)
	case d.failed > 0:
		return afterFailure
	}
	return forHandler
}

// splitRetrying divides GroupInfo.Retrying, the pending events that are not in flight, among the wait kinds.
func (d *diagnosis) splitRetrying(classified *classifiedEvents) (counts [waitKinds]int64) {
	g := d.g
	if classified.total == 0 {
		counts[afterFailure] = countAwaitingRetry(g)
		counts[d.classifyDelay(d.age)] += g.PutOff
		counts[d.guessBehind()] += g.Behind
		return counts
	}
	rest := g.Retrying
	if d.MorePending && classified.counts[afterFailure] == 0 { // the failed events may be beyond the sample
		counts[afterFailure] = max(0, min(countAwaitingRetry(g), g.WaitingForTime-g.PutOff))
		rest -= counts[afterFailure]
	}
	left := rest
	for kind, n := range classified.counts {
		// Don't extrapolate from small counts, or a single failure among 50,000 paused events would be scaled up to 50.
		if n > fewEvents {
			n = takeShare(rest, n, classified.total)
		}
		counts[kind] += n
		left -= n
	}
	most := slices.Index(classified.counts[:], slices.Max(classified.counts[:]))
	counts[most] = max(0, counts[most]+left)
	return counts
}

func (d *diagnosis) classifyNotReached(p *rheo.PartitionInfo, classified *classifiedEvents) waitKind {
	if d.isThrottled() {
		return d.classifyWait(d.age)
	}
	if d.g.Config.Ordering != rheo.OrderingPartition || p.Retrying == 0 {
		return forHandler
	}
	if kind, ok := classified.lanes[lane{partition: p.Partition}]; ok {
		return kind
	}
	return d.guessBehind()
}

func (d *diagnosis) listFailed() (failed []*rheo.PendingEvent) {
	for i := range d.Pending {
		e := &d.Pending[i]
		// A multi-step job that has saved progress and is still running has recovered from its earlier failure.
		hasContinued := e.Progress != "" && (e.Consumer != "" || !e.Until.After(d.Now))
		if e.Attempts > 0 && !hasContinued {
			failed = append(failed, e)
		}
	}
	return failed
}

// listFailing returns the sampled events that keep failing, as opposed to having failed once or twice.
func (d *diagnosis) listFailing() []*rheo.PendingEvent {
	return slices.DeleteFunc(d.listFailed(), func(e *rheo.PendingEvent) bool {
		waitsLong := e.Consumer == "" && e.Until.Sub(d.Now) >= longWait
		return e.Attempts < severalAttempts && !waitsLong
	})
}
