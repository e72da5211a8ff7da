package storetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases continue query.go, for time and sequence bounds, sort order and limits.

// checkQuery fails the test unless the query returns exactly the space-separated IDs.
func (s *subject) checkQuery(what string, filter rheo.Filter, options rheo.QueryOptions, ids string) {
	s.Helper()
	equalList(s, what, s.queryIDs(filter, options), strings.Fields(ids))
}

// whereAll builds a filter from {field, operator, value} triples.
func whereAll(conditions ...[3]any) rheo.Filter {
	var f rheo.Filter
	for _, c := range conditions {
		f.Where = append(f.Where, rheo.Condition{Field: c[0].(string), Op: c[1].(string), Value: c[2]})
	}
	return f
}

func conditionsAreCombined(s *subject) {
	s.createStream(1)
	s.appendPayloads(`a {"n":1,"c":"x"}`, `b {"n":2,"c":"x"}`, `c {"n":3,"c":"y"}`, `d {"n":4,"c":"x"}`)
	x := [3]any{"payload.c", "=", "x"}
	n := func(op string, value int) [3]any { return [3]any{"payload.n", op, value} }
	var o rheo.QueryOptions
	s.checkQuery("two fields", whereAll(x, n(">", 1)), o, "b d")
	s.checkQuery("one field", whereAll(n(">", 1), n("<=", 3), n("!=", 3)), o, "b")
	s.checkQuery("a contradiction", whereAll(x, [3]any{"payload.c", "=", "y"}), o, "")
	s.checkQuery("sequences", whereAll(x, [3]any{"sequence", ">", 1}, [3]any{"sequence", "<=", 3}), o, "b")
	s.checkQuery("a field that does not exist", whereAll(x, [3]any{"payload.z", "exists", nil}), o, "")
	s.checkQuery("none", rheo.Filter{}, o, "a b c d")
}

func selectedByLists(s *subject) {
	s.createStream(1)
	for i, id := range strings.Fields("a b c d") {
		s.appendEvents(rheo.Event{ID: id, Key: fmt.Sprint("k", i/2), Type: fmt.Sprint("t", i%2)})
	}
	var o rheo.QueryOptions
	s.checkQuery("IDs", rheo.Filter{IDs: []string{"d", "none", "a"}}, o, "a d")
	s.checkQuery("keys", rheo.Filter{Keys: []string{"k1"}}, o, "c d")
	s.checkQuery("types", rheo.Filter{Types: []string{"t0", "t1"}}, o, "a b c d")
	s.checkQuery("keys and types", rheo.Filter{Keys: []string{"k0", "k2"}, Types: []string{"t1"}}, o, "b")
	s.checkQuery("IDs and another key", rheo.Filter{IDs: []string{"a"}, Keys: []string{"k1"}}, o, "")
}

func timeBounds(s *subject) {
	s.createStream(1)
	base := time.Date(2026, 1, 31, 23, 59, 59, 999_998_000, time.UTC)
	for i, id := range strings.Fields("a b c d") {
		e := newEvent(id)
		e.Timestamp = base.Add(time.Duration(i) * time.Microsecond) // c is on 1 February
		s.appendEvents(e)
	}
	february := base.Add(2 * time.Microsecond)
	for _, c := range []struct {
		what          string
		since, before time.Time
		ids           string
	}{
		{"since", february, time.Time{}, "c d"},
		{"before", time.Time{}, february, "a b"},
		{"both", base.Add(time.Microsecond), february, "b"},
		{"an empty span", february, february, ""},
		{"another time zone", february.In(time.FixedZone("", 3600)), time.Time{}, "c d"},
		{"between microseconds", february.Add(-1), february.Add(1), "c"},
		{"before all", time.Time{}, base, ""},
		{"a long span", time.Date(1900, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC), "a b c d"},
	} {
		for name, o := range allSortings() {
			want := strings.Fields(c.ids)
			equalList(s, c.what+", "+name, sortIDs(s.queryIDs(rheo.Filter{Since: c.since, Before: c.before}, o)), want)
		}
	}
}

func sequenceBounds(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 5)
	sequence := func(op string, value any) [3]any { return [3]any{"sequence", op, value} }
	for _, c := range []struct {
		what   string
		filter rheo.Filter
		ids    string
	}{
		{"greater", whereAll(sequence(">", 3)), "0-4 0-5"},
		{"not greater", whereAll(sequence("<=", 2)), "0-1 0-2"},
		{"both", whereAll(sequence(">", 1), sequence("<=", 4)), "0-2 0-3 0-4"},
		{"at least and less", whereAll(sequence(">=", 2), sequence("<", 4)), "0-2 0-3"},
		{"a contradiction", whereAll(sequence(">", 4), sequence("<=", 4)), ""},
		{"equal", whereAll(sequence("=", 3)), "0-3"},
		{"not equal", whereAll(sequence("!=", 3)), "0-1 0-2 0-4 0-5"},
		{"one of", whereAll(sequence("in", []int{5, 1, 7})), "0-1 0-5"},
		{"after the end", whereAll(sequence(">", 99)), ""},
		{"a bound after the end", whereAll(sequence(">", 4), sequence("<=", int64(1)<<62)), "0-5"},
		{"negative", whereAll(sequence(">", -5), sequence("!=", -1)), "0-1 0-2 0-3 0-4 0-5"},
		{"equal to a negative number", whereAll(sequence("=", -1)), ""},
		{"a fraction", whereAll(sequence(">", 3.5)), "0-4 0-5"},
		{"equal to a fraction", whereAll(sequence("=", 3.5)), ""},
		{"an exponent", whereAll(sequence("<", 1e3), sequence(">=", 0.4e1)), "0-4 0-5"},
		{"a text", whereAll(sequence(">", "3")), ""},
	} {
		s.checkQuery(c.what, c.filter, rheo.QueryOptions{}, c.ids)
	}
	s.checkQuery("descending", whereAll(sequence(">", 1), sequence("<=", 4)), rheo.QueryOptions{Descending: true}, "0-4 0-3 0-2")
}

func selectedPartitions(s *subject) {
	s.createStream(4)
	for p := range 4 {
		s.fillPartition(p, 2)
	}
	in := func(partitions ...int) [3]any { return [3]any{"partition", "in", partitions} }
	var o rheo.QueryOptions
	s.checkQuery("all", rheo.Filter{}, o, "0-1 0-2 1-1 1-2 2-1 2-2 3-1 3-2")
	s.checkQuery("one", where("partition", "=", 2), o, "2-1 2-2")
	s.checkQuery("two, in another order", whereAll(in(3, 1)), o, "1-1 1-2 3-1 3-2")
	s.checkQuery("with a sequence", whereAll(in(0, 2), [3]any{"sequence", ">", 1}), o, "0-2 2-2")
	s.checkQuery("with another condition", whereAll(in(0, 2), [3]any{"partition", ">", 0}), o, "2-1 2-2")
	s.checkQuery("a partition that does not exist", whereAll(in(4, 7)), o, "")
	s.checkQuery("with an ID of another partition", whereAll(in(0), [3]any{"id", "=", "2-1"}), o, "")
}

// appendScattered appends events to three partitions. Their chronological order differs both from log order and from
// the order that comparing formatted timestamps would give.
func (s *subject) appendScattered() {
	s.Helper()
	s.createStream(3)
	day := func(month time.Month, day int) time.Time { return time.Date(2026, month, day, 0, 0, 0, 0, time.UTC) }
	for _, c := range []struct {
		partition int
		id        string
		timestamp time.Time
	}{
		{0, "a", day(2, 1)},
		{0, "b", day(1, 31)},
		{1, "c", day(1, 31).Add(time.Microsecond)},
		{1, "d", day(1, 31)},
		{2, "e", day(10, 1)},
		{2, "f", time.Date(1969, 12, 31, 23, 59, 59, 0, time.UTC)},
		{0, "g", day(9, 30)},
		{2, "h", day(1, 31)},
		{0, "i", day(1, 31)},
		{1, "j", time.Date(12, 1, 1, 0, 0, 0, 0, time.UTC)},
	} {
		e := newEvent(c.id)
		e.Timestamp = c.timestamp
		s.appendTo(c.partition, e)
	}
}

func queryOrder(s *subject) {
	s.appendScattered()
	s.checkQuery("by sequence", rheo.Filter{}, rheo.QueryOptions{}, "a b g i c d j e f h")
	s.checkQuery("by sequence, descending", rheo.Filter{}, rheo.QueryOptions{Descending: true}, "h f e j d c i g b a")
	s.checkQuery("by time", rheo.Filter{}, rheo.QueryOptions{ByTime: true}, "j f b i d h c a g e")
	s.checkQuery("by time, descending", rheo.Filter{}, rheo.QueryOptions{ByTime: true, Descending: true}, "e g a c h d i b f j")
	some := whereAll([3]any{"partition", "in", []int{2, 0}}, [3]any{"sequence", ">", 1})
	some.Since = time.Date(1950, 1, 1, 0, 0, 0, 0, time.UTC)
	s.checkQuery("by time, with conditions", some, rheo.QueryOptions{ByTime: true}, "f b i h g")
}

func queryLimit(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 1200) // more than two of the client's pages
	some := where("sequence", ">", 100)
	for _, c := range []struct{ limit, want, wantSome int }{
		{1, 1, 1}, {499, 499, 499}, {500, 500, 500}, {501, 501, 501}, {1199, 1199, 1100}, {1200, 1200, 1100}, {5000, 1200, 1100}, {0, 1200, 1100},
	} {
		o := rheo.QueryOptions{Limit: c.limit}
		equal(s, fmt.Sprint("events with limit ", c.limit), len(s.queryIDs(rheo.Filter{}, o)), c.want)
		equal(s, fmt.Sprint("events with a condition and limit ", c.limit), len(s.queryIDs(some, o)), c.wantSome)
	}
	seen := 0
	for _, err := range s.stream.Query(s.Context(), rheo.Filter{}, nil) {
		s.noError(err)
		seen++
		if seen == 3 {
			break
		}
	}
	equal(s, "events of a loop that ended early", seen, 3)
	page, more, err := s.store.Query(s.Context(), store.QueryRequest{Stream: s.stream.Name(), Limit: 7})
	s.noError(err)
	equal(s, "events of a page", len(page), 7)
	equal(s, "more events", more, true)
}
