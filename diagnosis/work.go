package diagnosis

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// Not each unfinished event is work that a group owes. Some wait on purpose: an operator has paused them, or a handler
// has asked for a first wait. The store does not count these, so this file sorts the pending events that were read, and
// applies their shares to the counts.

// waitKind says why an event waits. One behind another of its key or partition has the kind of that one.
type waitKind int

const (
	forHandler waitKind = iota
	afterFailure
	onPurpose
	// lingering is like onPurpose, but the event is too old for a first wait. The age is no proof, so such events are
	// not overdue. But they count as backlog.
	lingering
	// deferredAgain is a wait that handlers keep asking for without any progress.
	deferredAgain
	waitKinds // their number
)

// work describes the unfinished events of a group.
type work struct {
	counts [waitKinds]int64 // without the events in flight
	due    int64            // all but those on purpose and the lingering ones
	// These are the parts of NotReached and Retrying that do not wait on purpose.
	backlogNotReached, backlogRetrying int64

	age       time.Duration // of the oldest event of the backlog, by its timestamp
	waited    time.Duration // by the oldest due event
	failedFor time.Duration // the same for those that wait after a failure
	late      time.Duration // how long a scheduled event has been due
}

// takeShare returns the share part/whole of n, or n if there is no whole.
func takeShare(n, part, whole int64) int64 {
	if whole <= 0 {
		return n
	}
	return int64(float64(n)*float64(part)/float64(whole) + 0.5)
}

// countAwaitingRetry also counts expired leases.
func countAwaitingRetry(g *rheo.GroupInfo) int64 { return g.Retrying - g.Behind - g.PutOff }

// countFailed includes the retries in flight, as far as they were read, so that it does not drop with each attempt.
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
	sorted := d.sortPending()
	w.counts = d.splitRetrying(&sorted)
	w.backlogRetrying = g.Retrying - w.counts[onPurpose]
	passing := d.countPassing()
	if passing == 0 {
		d.addNotReached(&w, &sorted)
	}
	unfinished := g.Unfinished - passing
	w.due = unfinished - w.counts[onPurpose] - w.counts[lingering]

	w.age = d.age
	w.waited = d.age
	if w.due < unfinished && d.Pending != nil { // the oldest event may not be due
		w.waited = max(sorted.ages[forHandler], sorted.ages[afterFailure], sorted.ages[deferredAgain], d.measureNotReachedAge())
		if d.MorePending && w.due > fewEvents {
			w.waited = max(w.waited, d.calls.OldestCall, min(d.age, d.calls.LastCall().Sub(d.lastProgress)))
		}
		w.age = max(w.waited, sorted.ages[lingering])
	}
	w.waited = min(w.waited, d.longestStay)
	w.failedFor = min(sorted.ages[afterFailure], d.longestStay)
	if d.Pending == nil && w.counts[afterFailure] > w.counts[forHandler] && w.due == unfinished {
		w.failedFor = w.waited
	}
	return w
}

func (d *diagnosis) addNotReached(w *work, sorted *sortedEvents) {
	for i := range d.g.Partitions {
		p := &d.g.Partitions[i]
		kind := d.classifyNotReached(p, sorted)
		w.counts[kind] += p.NotReached
		if kind != onPurpose {
			w.backlogNotReached += p.NotReached
		}
	}
}

// countPassing returns how many events are probably of types that the group does not want. A store may pass these only
// once a second, so a healthy group always has some. They are no work while the cursor keeps up with them.
func (d *diagnosis) countPassing() int64 {
	keepsUp := float64(d.g.NotReached) <= d.Trend.perSecond(d.Trend.Finished)*backlogAge.Seconds()
	if len(d.g.Config.Filter.Types) == 0 || !d.hasConsumer() || !keepsUp {
		return 0
	}
	return d.g.NotReached
}

// measureLongestStay returns the time since the group last had nothing to do. No event has waited for longer, however
// old its timestamp is, as after an import or a replay.
func (d *diagnosis) measureLongestStay() time.Duration {
	for i := len(d.samples) - 2; i >= 0; i-- {
		s := &d.samples[i]
		if s.Unfinished > 0 && !s.IsPaused {
			continue
		}
		next := d.samples[i+1].At
		if d.calls.IsAtWork() && next.Sub(s.At) > time.Minute { // an idle group has no samples
			return d.Now.Sub(next) + time.Minute
		}
		return d.Now.Sub(s.At)
	}
	return d.age
}

// estimateOldestStay returns about how long ago the oldest unfinished event was appended, by its position. It
// assumes that each partition keeps its share of the events. The result can be far too short for a partition that gets
// no more events, so it must not decide whether work is overdue.
func (d *diagnosis) estimateOldestStay() time.Duration {
	appended := d.samples[len(d.samples)-1].Appended
	before := appended // how many events the stream had then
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

// lane has the events that are handled in order.
type lane struct {
	partition int
	key       string
}

// sortedEvents describes the pending events that were read.
type sortedEvents struct {
	counts [waitKinds]int64
	total  int64
	ages   [waitKinds]time.Duration
	lanes  map[lane]waitKind
}

func (d *diagnosis) sortPending() sortedEvents {
	sorted := sortedEvents{lanes: make(map[lane]waitKind)}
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
		kind, isBehind := sorted.lanes[l]
		if !isBehind {
			kind = d.classifyEvent(e, limits[e.Key])
		}
		if !isBehind && i >= len(d.Pending) && kind == forHandler && e.Consumer == "" { // the first of its lane may not have been read
			kind = d.guessBehind()
		}
		if ordering == rheo.OrderingPartition || l.key != "" {
			sorted.lanes[l] = kind
		}
		sorted.ages[kind] = max(sorted.ages[kind], d.Now.Sub(e.Timestamp))
		if e.Consumer == "" {
			sorted.counts[kind]++
			sorted.total++
		}
	}
	return sorted
}

// classifyEvent takes the limit of the event's key, if one was read.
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

// classifyWait is for an event of this age whose wait a handler has asked for.
func (d *diagnosis) classifyWait(age time.Duration) waitKind {
	longest := d.Timeline.LongestWait
	// A process that ends before its next sample leaves no record of the waits that it has asked for.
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

// classifyDelay is for an event that was released with a delay: by its handler, or by a consumer because others fail
// or are slow.
func (d *diagnosis) classifyDelay(age time.Duration) waitKind {
	if d.Timeline.LongestWait == 0 && d.failed > 0 || d.calls.FailedInRow > 2*fewEvents && d.calls.Failed > fewEvents {
		return afterFailure
	}
	if d.Timeline.LongestWait == 0 && d.calls.OldestCall >= time.Second && d.calls.Progressing > 0 {
		return forHandler
	}
	return d.classifyWait(age)
}

// guessKeyWait is for an event of which it is not known whether its key has a limit.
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

// guessBehind is for the events that wait for their turn, if it is not known behind which event.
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

// splitRetrying sorts the events that a fetch has come to, and that are not in flight.
func (d *diagnosis) splitRetrying(sorted *sortedEvents) (counts [waitKinds]int64) {
	g := d.g
	if sorted.total == 0 {
		counts[afterFailure] = countAwaitingRetry(g)
		counts[d.classifyDelay(d.age)] += g.PutOff
		counts[d.guessBehind()] += g.Behind
		return counts
	}
	rest := g.Retrying
	if d.MorePending && sorted.counts[afterFailure] == 0 { // the failed events may lie behind those that were read
		counts[afterFailure] = max(0, min(countAwaitingRetry(g), g.WaitingForTime-g.PutOff))
		rest -= counts[afterFailure]
	}
	left := rest
	for kind, n := range sorted.counts {
		if n > fewEvents { // one failing event among 50,000 paused ones must not become 50
			n = takeShare(rest, n, sorted.total)
		}
		counts[kind] += n
		left -= n
	}
	most := slices.Index(sorted.counts[:], slices.Max(sorted.counts[:]))
	counts[most] = max(0, counts[most]+left)
	return counts
}

func (d *diagnosis) classifyNotReached(p *rheo.PartitionInfo, sorted *sortedEvents) waitKind {
	if d.isThrottled() {
		return d.classifyWait(d.age)
	}
	if d.g.Config.Ordering != rheo.OrderingPartition || p.Retrying == 0 {
		return forHandler
	}
	if kind, ok := sorted.lanes[lane{partition: p.Partition}]; ok {
		return kind
	}
	return d.guessBehind()
}

// listFailed returns the pending events that have failed.
func (d *diagnosis) listFailed() (failed []*rheo.PendingEvent) {
	for i := range d.Pending {
		e := &d.Pending[i]
		hasGoneOn := e.Progress != "" && (e.Consumer != "" || !e.Until.After(d.Now)) // the failures were in earlier steps
		if e.Attempts > 0 && !hasGoneOn {
			failed = append(failed, e)
		}
	}
	return failed
}

// listFailing returns the pending events that keep failing.
func (d *diagnosis) listFailing() []*rheo.PendingEvent {
	return slices.DeleteFunc(d.listFailed(), func(e *rheo.PendingEvent) bool {
		waitsLong := e.Consumer == "" && e.Until.Sub(d.Now) >= longWait
		return e.Attempts < severalAttempts && !waitsLong
	})
}
