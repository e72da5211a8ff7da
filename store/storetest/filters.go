package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func filterCases() []testCase {
	return []testCase{
		{name: "a fetch leases only events that the filter selects", run: filterSelects},
		{name: "a filter that selects few events finds them", run: filterFindsFew},
		{name: "a filter does not concern events that come again", run: filterAppliesOnce},
		{name: "a group has the filter that it was given", run: groupHasFilter},
		{name: "a replay delivers only what the filter selects", run: replayIsFiltered},
		{name: "a filter can be changed", run: filterCanChange},
		{name: "only the stored filter passes events", run: storedFilterCounts},
		{name: "an ordered group can have a filter", run: orderedFilter},
	}
}

// fillTypes appends n events to partition 0. Every tenth has the type "rare", and the rest are "frequent".
func (s *subject) fillTypes(n int) (rare []string) {
	s.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = newEvent(fmt.Sprint("e", i+1))
		events[i].Type = "frequent"
		if (i+1)%10 == 0 {
			events[i].Type = "rare"
			rare = append(rare, events[i].ID)
		}
	}
	s.appendTo(0, events...)
	return rare
}

func typeIs(name string) []store.Predicate {
	return []store.Predicate{{Field: "type", Op: "in", Values: []any{name}}}
}

// fetchSelected fetches and acknowledges events, size at a time, until nothing is due. It returns their IDs and the
// number of events that the filter skipped.
func (s *subject) fetchSelected(group string, size int, filter []store.Predicate) (ids []string, skipped int64) {
	s.Helper()
	for {
		deliveries, report := s.fetchReport(group, store.FetchRequest{Max: size, Where: filter})
		skipped += report.Skipped
		if len(deliveries) == 0 && report.Skipped == 0 {
			return ids, skipped
		}
		ids = append(ids, deliveredIDs(deliveries)...)
		s.ack(deliveries...)
	}
}

func filterSelects(s *subject) {
	s.createStream(1, "g1", "g3", "g100", "none")
	rare := s.fillTypes(45)
	for _, size := range []int{1, 3, 100} {
		group := fmt.Sprint("g", size)
		ids, skipped := s.fetchSelected(group, size, typeIs("rare"))
		equalList(s, fmt.Sprint("events of fetches of ", size), ids, rare)
		equal(s, "events skipped", skipped, 41)
		s.checkFinished(group)
		equal(s, "missed", s.groupInfo(group).Missed, 0)
	}
	ids, skipped := s.fetchSelected("none", 10, typeIs("unknown"))
	equal(s, "events of a filter that selects nothing", len(ids), 0)
	equal(s, "events that it has skipped", skipped, 45)
	s.checkFinished("none")
	equalList(s, "events without a filter afterwards", s.finishAll("none"), nil)
}

func filterFindsFew(s *subject) {
	s.createStream(2, "g")
	n := s.scaleCount(25_000)
	s.fillPartition(0, n)
	s.fillPartition(1, 1)
	s.appendTo(0, rheo.Event{ID: "needle", Type: "rare", Key: "alice", Payload: []byte(`{"total":12}`), Metadata: map[string]string{"a": "b"}})
	filter := []store.Predicate{
		{Field: "type", Op: "=", Values: []any{"rare"}},
		{Field: "payload", Path: []string{"total"}, Op: "exists"},
		{Field: "metadata", Path: []string{"a"}, Op: "=", Values: []any{"b"}},
		{Field: "key", Op: "!=", Values: []any{"bob"}},
	}
	ids, skipped := s.fetchSelected("g", 10, filter)
	equalList(s, "events", ids, []string{"needle"})
	equal(s, "events skipped", skipped, int64(n+1))
	s.checkFinished("g")
}

func filterAppliesOnce(s *subject) {
	s.createStream(1, "g")
	s.fillTypes(20)
	d := s.fetchOnce("g", store.FetchRequest{Max: 2, Where: typeIs("frequent")})
	s.retry("failed", time.Minute, d[0])
	s.reject("broken", d[1])
	s.redrive("g", s.deadLetters("g")...)
	s.clock.Advance(time.Hour)
	ids, _ := s.fetchSelected("g", 10, typeIs("rare"))
	equalList(s, "events", sortIDs(ids), sortIDs([]string{"e1", "e2", "e10", "e20"}))
	s.checkFinished("g")
}

func groupHasFilter(s *subject) {
	s.createStream(1)
	filter := rheo.Filter{
		Keys: []string{"alice"}, Types: []string{"a", "b"}, Since: time.Date(2026, 1, 31, 12, 0, 0, 123_456_000, time.UTC),
		Where: []rheo.Condition{
			{Field: "payload.total", Op: ">", Value: int64(12_345_678_901_234_567)},
			{Field: "metadata.x", Op: "exists"},
		},
	}
	s.createGroup("g", rheo.GroupConfig{Filter: filter})
	s.createGroup("g", rheo.GroupConfig{}) // an empty config must not remove the filter
	got := s.groupInfo("g").Config.Filter
	equal(s, "filter", fmt.Sprint(got), fmt.Sprint(filter))
}

func replayIsFiltered(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"rare"}}})
	rare := s.fillTypes(30)
	s.fetchSelected("g", 10, typeIs("rare"))
	equal(s, "events replayed", s.replay("g", sequencesFrom(11)), 2)
	ids, _ := s.fetchSelected("g", 10, typeIs("rare"))
	equalList(s, "events", ids, rare[1:])
}

func filterCanChange(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"rare"}}})
	s.fillTypes(15)
	d := s.fetchOnce("g", store.FetchRequest{Max: 1, Where: typeIs("rare")})
	equalList(s, "event", deliveredIDs(d), []string{"e10"})
	s.ack(d...)
	s.createGroup("g", rheo.GroupConfig{Filter: sequencesFrom(1)})
	equal(s, "conditions", len(s.groupInfo("g").Config.Filter.Types), 0)
	equalList(s, "events that the group had not passed", s.finishAll("g"), []string{"e11", "e12", "e13", "e14", "e15"})
}

func orderedFilter(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillTypes(40)
	r := store.FetchRequest{Max: 2, Where: typeIs("rare")}
	d := s.fetchOnce("g", r)
	equalList(s, "first batch", deliveredIDs(d), []string{"e10", "e20"})
	equal(s, "events while a batch is in flight", len(s.fetchOnce("g", r)), 0)
	s.ack(d[0])
	s.retry("failed", 0, d[1])
	ids, _ := s.fetchSelected("g", 2, typeIs("rare"))
	equalList(s, "events that follow", ids, []string{"e20", "e30", "e40"})
	s.checkFinished("g")
}

// A deploy widens the filter while an old process is still fetching with the previous filter.
func storedFilterCounts(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed"}}})
	old, _ := s.otherProcess()
	appendAndFetch := func(group, round string) (types []string) {
		for _, name := range []string{"refunded", "other", "placed"} {
			s.appendTo(0, rheo.Event{ID: round + " " + name, Type: name})
		}
		for {
			deliveries, report, err := s.tryFetchReport(old, group, store.FetchRequest{Max: 10, Where: typeIs("placed"), StoredFilter: true})
			s.noError(err)
			if len(deliveries) == 0 && report.Skipped == 0 {
				return types
			}
			s.noError(s.tryAck(old, deliveries...))
			for _, d := range deliveries {
				types = append(types, d.Type)
			}
		}
	}
	equalList(s, "events of the first filter", appendAndFetch("g", "first"), []string{"placed"})
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"placed", "refunded"}}})
	equalList(s, "events of the wider filter", appendAndFetch("g", "wider"), []string{"refunded", "placed"})
	s.createGroup("plain", rheo.GroupConfig{Start: rheo.End})
	equalList(s, "events without a filter", appendAndFetch("plain", "none"), []string{"refunded", "other", "placed"})
}
