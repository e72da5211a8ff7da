package storequery_test

import (
	"cmp"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// planNumbers are values for conditions on a partition or a sequence. The events have the sequences 1 to 6.
var planNumbers = []any{
	json.Number("0"), json.Number("1"), json.Number("2"), json.Number("3"), json.Number("5"), json.Number("-1"), json.Number("5.5"), json.Number("3.0"),
	json.Number("1e3"), json.Number("2e0"), json.Number("9223372036854775807"), json.Number("-9223372036854775808"), json.Number("1e300"),
	"3", true, nil,
}

// planTimes returns values for conditions on the timestamp: at the events' timestamps, and a little before and after them.
func planTimes() []any {
	times := []any{time.Time{}, time.Time{}.Add(-time.Microsecond), time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)}
	for i := range 4 {
		at := planTimestamp(i)
		times = append(times, at, at.Add(-1), at.Add(1), at.Add(999))
	}
	return times
}

var now = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

func planTimestamp(i int) time.Time { return now.Add(time.Duration(i) * time.Microsecond) }

func drawPredicate(t *rapid.T) store.Predicate {
	p := store.Predicate{Field: rapid.SampledFrom([]string{"partition", "sequence", "timestamp", "key"}).Draw(t, "field")}
	values := planNumbers
	switch p.Field {
	case "timestamp":
		values = planTimes()
	case "key":
		values = []any{"a", "b"}
	}
	p.Op = rapid.SampledFrom([]string{"=", "!=", ">", ">=", "<", "<=", "in", "exists"}).Draw(t, "op")
	n := 1
	switch p.Op {
	case "exists":
		n = 0
	case "in":
		n = rapid.IntRange(0, 3).Draw(t, "number of values")
	}
	for range n {
		p.Values = append(p.Values, rapid.SampledFrom(values).Draw(t, "value"))
	}
	return p
}

// planEvents returns the events of three partitions.
func planEvents() []rheo.Event {
	var events []rheo.Event
	for partition := range 3 {
		for i := range 6 {
			events = append(events, rheo.Event{
				Partition: partition, Sequence: int64(i + 1), Timestamp: planTimestamp((i*5 + partition) % 4), Key: []string{"a", "b"}[i%2],
			})
		}
	}
	return events
}

// The bounds and the remaining conditions of a plan must select exactly the events that meet all conditions and follow the page
// before.
func TestPlanSelectsWhatThePredicatesSelect(t *testing.T) {
	t.Parallel()
	events := planEvents()
	rapid.Check(t, func(t *rapid.T) {
		r := store.QueryRequest{
			Where:  rapid.SliceOfN(rapid.Custom(drawPredicate), 0, 4).Draw(t, "where"),
			ByTime: rapid.Bool().Draw(t, "by time"), Descending: rapid.Bool().Draw(t, "descending"),
		}
		var after *rheo.Event
		if rapid.Bool().Draw(t, "second page") {
			after = &events[rapid.IntRange(0, len(events)-1).Draw(t, "after")]
			r.AfterTime, r.AfterPartition, r.AfterSequence = after.Timestamp, after.Partition, after.Sequence
		}
		plan := storequery.PlanQuery(r, 3)
		for i := range events {
			e := &events[i]
			want := storequery.Match(r.Where, e) && (after == nil || followsInOrder(r, e, after))
			if got := planSelects(&plan, e); got != want {
				t.Fatalf("event %d/%d at %v: the plan selects it: %t, want %t\n%+v", e.Partition, e.Sequence, e.Timestamp, got, want, plan)
			}
		}
	})
}

func planSelects(q *storequery.QueryPlan, e *rheo.Event) bool {
	first, last := q.Bounds(e.Partition, 6)
	return slices.Contains(q.Partitions, e.Partition) && first <= e.Sequence && e.Sequence <= last &&
		!e.Timestamp.Before(q.Since) && (q.Before.IsZero() || e.Timestamp.Before(q.Before)) &&
		(!q.Request.ByTime || q.FollowsPageBefore(e)) && storequery.Match(q.Where, e)
}

func followsInOrder(r store.QueryRequest, e, after *rheo.Event) bool {
	order := cmp.Or(cmp.Compare(e.Partition, after.Partition), cmp.Compare(e.Sequence, after.Sequence))
	if r.ByTime {
		order = cmp.Or(e.Timestamp.Compare(after.Timestamp), order)
	}
	if r.Descending {
		order = -order
	}
	return order > 0
}

func TestPlanSortsPartitions(t *testing.T) {
	t.Parallel()
	if got := storequery.PlanQuery(store.QueryRequest{}, 3).Partitions; !slices.Equal(got, []int{0, 1, 2}) {
		t.Errorf("partitions %v", got)
	}
	if got := storequery.PlanQuery(store.QueryRequest{Descending: true}, 3).Partitions; !slices.Equal(got, []int{2, 1, 0}) {
		t.Errorf("descending: partitions %v", got)
	}
}
