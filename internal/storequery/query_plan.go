package storequery

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// A query arrives as a flat list of conditions. PlanQuery extracts those that tell a store where to read. For example,
//
//	partition = 2, sequence > 100, sequence <= 500, type = "placed"
//
// becomes Partitions [2], After 100 and Until 500, leaving only the condition on the type in Where.

// QueryPlan separates a query's bounds from its other conditions, because most stores can use the bounds to read less.
type QueryPlan struct {
	Request store.QueryRequest
	// Partitions lists the partitions that may contain matches, in result order.
	Partitions []int
	// After and Until bound the sequence number: After < sequence <= Until.
	After, Until int64
	// Since and Before bound the timestamp: Since <= timestamp < Before. A zero time means no bound.
	Since, Before time.Time
	// Where contains the conditions that the bounds do not cover.
	Where []store.Predicate
	// Within, if not nil, further restricts the range of each partition. [QueryPlan.Bounds] takes it into account.
	Within map[int]store.Range
}

// PlanQuery returns the plan for a query, given the stream's partition count.
func PlanQuery(r store.QueryRequest, partitions int) QueryPlan {
	plan := QueryPlan{Request: r, Until: math.MaxInt64}
	var onPartition []store.Predicate
	for _, p := range r.Where {
		switch {
		case p.Field == "partition":
			onPartition = append(onPartition, p)
		case p.Field == "sequence" && plan.limitSequence(&p):
		case p.Field == "timestamp" && plan.limitTimestamp(&p):
		default:
			plan.Where = append(plan.Where, p)
		}
	}
	for partition := range partitions {
		if match.All(onPartition, &match.Event{Partition: partition}) && !plan.isBeforePage(partition) {
			plan.Partitions = append(plan.Partitions, partition)
		}
	}
	if r.Descending {
		slices.Reverse(plan.Partitions)
	}
	return plan
}

// PlanSearch is like [PlanQuery], for the Query method of a [rheo.SearchLog].
func PlanSearch(r store.QueryRequest, partitions int, within map[int]store.Range) QueryPlan {
	plan := PlanQuery(r, partitions)
	if within != nil {
		plan.Within = within
		plan.Partitions = slices.DeleteFunc(plan.Partitions, func(partition int) bool {
			first, last := plan.Bounds(partition, math.MaxInt64)
			return first > last
		})
	}
	return plan
}

// ListForDatabase returns the conditions that are worth sending to a database, whose result [Page.Wants] checks again.
// Databases reject a statement with thousands of conditions, or take minutes to plan it, so of a longer list we send only
// some, and prefer those that an index can answer.
func (q *QueryPlan) ListForDatabase() []store.Predicate {
	const most = 100
	if len(q.Where) <= most {
		return q.Where
	}
	var equalities, others []store.Predicate
	for _, p := range q.Where {
		if p.Op == "=" || p.Op == "in" {
			equalities = append(equalities, p)
		} else if len(others) < most {
			others = append(others, p)
		}
	}
	return append(equalities, others...)[:most]
}

// isBeforePage reports whether earlier pages have already covered the whole partition.
func (q *QueryPlan) isBeforePage(partition int) bool {
	r := &q.Request
	if r.ByTime || r.AfterSequence == 0 {
		return false
	}
	if r.Descending {
		return partition > r.AfterPartition
	}
	return partition < r.AfterPartition
}

// limitSequence tries to fold a condition into After and Until, and reports whether it succeeded.
func (q *QueryPlan) limitSequence(p *store.Predicate) bool {
	if p.Op == "exists" {
		return true
	}
	if len(p.Values) != 1 {
		return false
	}
	number, _ := p.Values[0].(json.Number)
	n, err := strconv.ParseInt(string(number), 10, 64)
	if err != nil {
		return false
	}
	n = min(max(n, 0), math.MaxInt64-1) // avoids overflow below; all sequence numbers lie within this range
	switch p.Op {
	case "=":
		q.After = max(q.After, n-1)
		q.Until = min(q.Until, n)
	case ">":
		q.After = max(q.After, n)
	case ">=":
		q.After = max(q.After, n-1)
	case "<":
		q.Until = min(q.Until, n-1)
	case "<=":
		q.Until = min(q.Until, n)
	default:
		return false
	}
	return true
}

// limitTimestamp tries to fold a condition into Since and Before, and reports whether it succeeded. It rounds to whole
// microseconds, the precision of stored timestamps.
func (q *QueryPlan) limitTimestamp(p *store.Predicate) bool {
	if len(p.Values) != 1 {
		return false
	}
	t := p.Values[0].(time.Time)
	if t.Year() < 1 || t.IsZero() { // a zero time would mean "no bound"
		return false
	}
	floor := t.Truncate(time.Microsecond)
	next := floor.Add(time.Microsecond) // the first whole microsecond after t
	first := floor                      // the first whole microsecond at or after t
	if floor.Before(t) {
		first = next
	}
	switch p.Op {
	case "=":
		q.Since = laterOf(q.Since, first)
		q.Before = earlierOf(q.Before, next)
	case ">":
		q.Since = laterOf(q.Since, next)
	case ">=":
		q.Since = laterOf(q.Since, first)
	case "<":
		q.Before = earlierOf(q.Before, first)
	case "<=":
		q.Before = earlierOf(q.Before, next)
	default:
		return false
	}
	return true
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// earlierOf returns the earlier of two upper bounds. A zero a means no bound.
func earlierOf(a, b time.Time) time.Time {
	if !a.IsZero() && a.Before(b) {
		return a
	}
	return b
}

// Bounds returns the range of sequence numbers to read for this page, given the partition's last sequence number.
// The range is empty if first > lastToRead. For a query by time it includes events from earlier pages, so also
// check each event with [QueryPlan.FollowsPageBefore].
func (q *QueryPlan) Bounds(partition int, last int64) (first, lastToRead int64) {
	first = q.After + 1
	last = min(last, q.Until)
	if q.Within != nil {
		first = max(first, q.Within[partition].From)
		last = min(last, q.Within[partition].To)
	}
	r := &q.Request
	if !r.ByTime && r.AfterSequence > 0 && partition == r.AfterPartition {
		if r.Descending {
			last = min(last, r.AfterSequence-1)
		} else {
			first = max(first, r.AfterSequence+1)
		}
	}
	return first, last
}

// FollowsPageBefore reports whether, in a query by time, the event sorts after the previous page.
func (q *QueryPlan) FollowsPageBefore(e *rheo.Event) bool {
	r := &q.Request
	if r.AfterSequence == 0 {
		return true
	}
	last := rheo.Event{Timestamp: r.AfterTime, Partition: r.AfterPartition, Sequence: r.AfterSequence}
	return q.CompareByTime(e, &last) > 0
}

// CompareByTime compares two events in the order of a query by time. It returns a negative number if a comes first.
func (q *QueryPlan) CompareByTime(a, b *rheo.Event) int {
	if q.Request.Descending {
		a, b = b, a
	}
	return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
}

// Match reports whether an event satisfies all predicates.
func Match(where []store.Predicate, e *rheo.Event) bool { return match.All(where, (*match.Event)(e)) }
