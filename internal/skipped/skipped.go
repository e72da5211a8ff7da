// Package skipped works out from a group's history which events its filter skipped while it had lost them.
//
// Suppose that a group has had these filters, and had reached the given event at each change:
//
//	0  placed
//	1  placed, refunded   event 100
//	2  placed             event 200
//	3  placed, refunded   event 300
//
// Change 3 ends a period, whose events are the refunds from 201 to 300. The refunds up to 100 were skipped too, but the
// group had never asked for them. Types that were lost at different changes and return together share one period, in
// which each has its own beginning.
package skipped

import (
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// Change is an entry of the history, together with its parsed filter.
type Change struct {
	changes.FilterChange
	Where []store.Predicate
}

// reached returns the last event that the group can have fetched with the previous filter.
func (c *Change) reached(partition int) int64 {
	if partition >= len(c.Reached) {
		return math.MaxInt64
	}
	return c.Reached[partition]
}

// hasPassed reports whether a seek skipped the event, before the filter could.
func (c *Change) hasPassed(e *match.Event) bool {
	return slices.ContainsFunc(c.Passed, func(spans map[int]store.Span) bool { return IsInSpans(spans, e.Partition, e.Sequence) })
}

// Verdict is what the history knows about one event.
type Verdict int

// The verdicts.
const (
	Outside    Verdict = iota // the event does not belong to the period
	Skipped                   // the filter skipped the event
	Uncertain                 // the event was either skipped or handled
	Unrecorded                // the history lacks the beginning or the end of the event's period
)

// Period is the time in which the filter had lost the events that one change has brought back.
type Period struct {
	changes []Change
	begin   int // the earliest change that may have lost some of the events
	end     int
	// Types lists the types that the events can have. It is nil if they can have any type.
	Types []string
}

// List returns the periods that may have events to replay, latest first.
func List(list []Change) []Period {
	var periods []Period
	named := listNamedTypes(list)
	other := chooseOtherType(named)
	for end := len(list) - 1; end >= 2; end-- {
		p := Period{changes: list, begin: end, end: end}
		for _, name := range slices.Concat(named, []string{other}) {
			begin := p.findLossOfType(name)
			if begin < end {
				p.begin = min(p.begin, begin)
				p.Types = append(p.Types, name)
			}
		}
		if slices.Contains(p.Types, other) {
			p.Types = nil
		}
		if p.begin < end {
			periods = append(periods, p)
		}
	}
	return periods
}

// HasLoss reports whether the latest filter may exclude events that an earlier one selected.
func HasLoss(list []Change) bool {
	return slices.ContainsFunc(list, func(c Change) bool { return !match.Covers(list[len(list)-1].Where, c.Where) })
}

// End returns the change that ended the period.
func (p *Period) End() *changes.FilterChange { return &p.changes[p.end].FilterChange }

// Began returns the time of the change that began the period, or zero if it is unknown.
func (p *Period) Began() time.Time { return p.changes[p.begin].Time }

// PrecedesGap reports whether the history lacks a later change, which may have ended another period.
func (p *Period) PrecedesGap() bool {
	return slices.ContainsFunc(p.changes[p.end+1:], func(c Change) bool { return !c.IsRecorded() })
}

// Bounds returns the part of a partition that contains the period's events. It is empty if First is after Last.
func (p *Period) Bounds(partition int) store.Span {
	bounds := store.Span{First: math.MaxInt64, Last: p.lastOf(partition)}
	for i := p.begin; i < p.end; i++ {
		bounds.First = min(bounds.First, p.frontierAt(i, partition)+1)
		if span, ok := p.changes[i].Reopened[partition]; ok {
			bounds.First = min(bounds.First, span.First)
		}
	}
	return bounds
}

// frontierAt returns an event up to which the filter of a change has skipped nothing. If the change was not recorded,
// an earlier one gives a lower bound.
func (p *Period) frontierAt(change, partition int) int64 {
	for _, c := range slices.Backward(p.changes[:change+1]) {
		if partition < len(c.Frontier) {
			return c.Frontier[partition]
		}
	}
	return 0
}

// lastOf returns the last event that the period can contain. If its end was not recorded, a later change gives an upper
// bound.
func (p *Period) lastOf(partition int) int64 {
	last := int64(math.MaxInt64)
	for i := p.end; i < len(p.changes); i++ {
		last = min(last, p.changes[i].reached(partition))
	}
	return last
}

// Judge tells whether the filter skipped an event during the period, and selects it now.
func (p *Period) Judge(e *match.Event) Verdict {
	selects := func(c Change) bool { return match.All(c.Where, e) }
	end := &p.changes[p.end]
	now := p.changes[len(p.changes)-1]
	if !selects(*end) || !selects(now) || slices.ContainsFunc(p.listExcluding(), selects) {
		return Outside
	}
	firstHad := slices.IndexFunc(p.changes[:p.end], selects)
	if firstHad < 0 || e.Sequence > p.lastOf(e.Partition) || isUpTo(e, p.changes[firstHad].Cursor) {
		return Outside
	}
	begin := p.end - 1
	for !selects(p.changes[begin-1]) {
		begin--
	}
	during := p.changes[begin:p.end]
	isReopened := slices.ContainsFunc(during, func(c Change) bool { return IsInSpans(c.Reopened, e.Partition, e.Sequence) })
	if !isReopened && e.Sequence <= p.frontierAt(begin, e.Partition) {
		return Outside
	}
	if !isReopened && slices.ContainsFunc(during, func(c Change) bool { return c.hasPassed(e) }) {
		return Outside
	}
	if !during[0].IsRecorded() || !end.IsRecorded() {
		return Unrecorded
	}
	isNearChange := e.Sequence <= during[0].reached(e.Partition) || !isUpTo(e, end.Cursor)
	hasGap := slices.ContainsFunc(during, func(c Change) bool { return !c.IsRecorded() })
	if isNearChange || isReopened || hasGap || p.MayBeReplayed(e) {
		return Uncertain
	}
	return Skipped
}

// MayBeReplayed reports whether a replay since the end of the period may have redelivered the event.
func (p *Period) MayBeReplayed(e *match.Event) bool {
	return slices.ContainsFunc(p.changes[p.end:], func(c Change) bool { return IsInSpans(c.Replayed, e.Partition, e.Sequence) })
}

// listExcluding returns the changes whose filters select none of the period's events: the last one of the period, and
// those with which the period has already been replayed.
func (p *Period) listExcluding() []Change {
	excluding := []Change{p.changes[p.end-1]}
	for _, c := range p.changes[p.end:] {
		if slices.Contains(p.End().ClearedWith, c.Number) {
			excluding = append(excluding, c)
		}
	}
	return excluding
}

func isUpTo(e *match.Event, position []int64) bool {
	return e.Partition < len(position) && e.Sequence <= position[e.Partition]
}

// IsInSpans reports whether the partition's span includes the sequence number.
func IsInSpans(spans map[int]store.Span, partition int, sequence int64) bool {
	span := spans[partition]
	return span.First <= sequence && sequence <= span.Last
}
