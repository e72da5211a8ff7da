package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// A search by time skips blocks of the log using time marks, which record each block's oldest and newest timestamp. It
// must never skip a matching event, even if timestamps are out of order.

var searchStart = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// appendTimes appends events whose timestamps rise by about a second per event. Some are equal, some slightly out of
// order, and a few are off by years.
func (s *subject) appendTimes(random *rand.Rand, partition, n int) []rheo.Event {
	s.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		at := searchStart.Add(time.Duration(i/3*3-random.IntN(2)*random.IntN(20)) * time.Second)
		if random.IntN(700) == 0 {
			at = at.AddDate(random.IntN(120)-60, 0, 0)
		}
		events[i] = rheo.Event{Timestamp: at, Type: fmt.Sprint("type-", random.IntN(50))}
	}
	return s.appendTo(partition, events...)
}

// The first partition is long enough that the append creates its time marks. In the second, the queries have to create
// them.
func searchLongLog(s *subject) {
	const long = 8500
	random := s.newRandom()
	s.createStream(3)
	all := slices.Concat(s.appendTimes(random, 0, long), s.appendTimes(random, 1, 700), s.appendTimes(random, 2, 20))
	for round := range 24 {
		if round == 12 {
			all = s.removeSome(all)
		}
		since := searchStart.Add(time.Duration(random.IntN(long)) * time.Second)
		before := since.Add(time.Duration(random.IntN(400)) * time.Second)
		filter := []rheo.Filter{{}, {Since: since}, {Before: before}, {Since: since, Before: before}, {Since: since, Types: []string{"type-7"}}}[round%5]
		o := rheo.QueryOptions{ByTime: round%2 == 0, Descending: round%4 < 2, Limit: 1 + random.IntN(300)}
		want := selectByTimes(all, filter, o)
		if len(want) > 0 && random.IntN(2) == 0 {
			passed := random.IntN(len(want))
			o.After = &want[passed]
			want = want[passed+1:]
		}
		equalList(s, fmt.Sprintf("round %d", round), s.queryIDs(filter, o), idsOf(want[:min(len(want), o.Limit)]))
		if round%4 == 0 {
			s.checkPositionAt(fmt.Sprint("group-", round), all, since)
		}
	}
}

func (s *subject) removeSome(all []rheo.Event) []rheo.Event {
	s.Helper()
	const (
		trimmed     = 300
		firstErased = 500
		lastErased  = 800
	)
	for _, group := range []string{"group-0", "group-4", "group-8"} {
		s.noError(s.stream.Group(group).Delete(s.Context()))
	}
	_, err := s.store.Trim(s.Context(), store.TrimRequest{Stream: s.stream.Name(), Through: []int64{trimmed, 0, 0}, Limit: trimmed})
	s.noError(err)
	_, err = s.store.Erase(s.Context(), store.EraseRequest{Stream: s.stream.Name(), Ranges: map[int][]store.Range{0: {{From: firstErased, To: lastErased}}}})
	s.noError(err)
	return slices.DeleteFunc(all, func(e rheo.Event) bool {
		return e.Partition == 0 && (e.Sequence <= trimmed || e.Sequence >= firstErased && e.Sequence <= lastErased)
	})
}

// selectByTimes computes the expected result of a query, ignoring its limit. The events must be in log order.
func selectByTimes(all []rheo.Event, filter rheo.Filter, o rheo.QueryOptions) []rheo.Event {
	selected := slices.DeleteFunc(slices.Clone(all), func(e rheo.Event) bool {
		return !filter.Since.IsZero() && e.Timestamp.Before(filter.Since) ||
			!filter.Before.IsZero() && !e.Timestamp.Before(filter.Before) ||
			filter.Types != nil && !slices.Contains(filter.Types, e.Type)
	})
	if o.ByTime {
		slices.SortStableFunc(selected, func(a, b rheo.Event) int { return a.Timestamp.Compare(b.Timestamp) })
	}
	if o.Descending {
		slices.Reverse(selected)
	}
	return selected
}

func (s *subject) checkPositionAt(group string, all []rheo.Event, t time.Time) {
	s.Helper()
	want := s.streamInfo().Last
	for _, e := range slices.Backward(all) {
		if !e.Timestamp.Before(t) {
			want[e.Partition] = e.Sequence - 1
		}
	}
	s.createGroup(group, rheo.GroupConfig{Start: rheo.PositionAt(t)})
	for _, p := range s.groupInfo(group).Partitions {
		equal(s, fmt.Sprintf("start of partition %d at %v", p.Partition, t), p.Frontier, want[p.Partition])
	}
}

func marksOfErased(s *subject) {
	s.createStream(1)
	late := searchStart.Add(time.Hour)
	events := slices.Repeat([]rheo.Event{{Timestamp: searchStart}}, 300)
	events[6].Timestamp = late
	stored := s.appendTo(0, events...)
	_, err := s.store.Erase(s.Context(), store.EraseRequest{Stream: s.stream.Name(), Ranges: map[int][]store.Range{0: {{From: 7, To: 7}}}})
	s.noError(err)
	s.checkPositionAt("g", slices.Delete(stored, 6, 7), late)

	searcher, ok := wrapped.As[rheo.Searcher](s.store)
	if !ok || !s.store.Capabilities().MarksErased {
		return
	}
	log, err := searcher.OpenLog(s.Context(), s.stream.Name())
	s.noError(err)
	block := store.Block{First: 1, Last: 256}
	marks, err := log.MeasureMarks(s.Context(), []store.Block{block})
	s.noError(err)
	equalList(s, "marks", marks, []store.TimeMark{{Block: block, Oldest: searchStart.UnixMicro(), Newest: late.UnixMicro()}})
}

func searchStreamCreatedAgain(s *subject) {
	for round := range 2 {
		s.createStream(1)
		at := searchStart.AddDate(round, 0, 0)
		events := make([]rheo.Event, 1100)
		for i := range events {
			events[i].Timestamp = at
		}
		first := s.appendTo(0, events...)[0]
		equalList(s, "first event", s.queryIDs(rheo.Filter{Since: at}, rheo.QueryOptions{Limit: 1}), []string{first.ID})
		s.noError(s.stream.Delete(s.Context()))
	}
}

func pagesOfLargeEvents(s *subject) {
	const size = 1 << 20
	const inPage = store.MaxPageBytes / size
	s.createStream(1)
	var want []string
	for i := range inPage + 2 {
		e := rheo.Event{ID: fmt.Sprint("large-", i), Timestamp: searchStart, Payload: rheo.JSON(strings.Repeat("a", size-2))}
		want = append(want, s.appendTo(0, e)[0].ID)
	}
	for _, byTime := range []bool{false, true} {
		equalList(s, "events", s.queryIDs(rheo.Filter{Since: searchStart}, rheo.QueryOptions{ByTime: byTime}), want)
	}
	if hasInterface[rheo.Searcher](s.store) { // older stores may not implement MaxPageBytes
		page, more, err := s.store.Query(s.Context(), store.QueryRequest{Stream: s.stream.Name(), Limit: 100})
		s.noError(err)
		equal(s, "events of a page", len(page), inPage)
		equal(s, "more events", more, true)
	}
	var got []string
	at := rheo.Beginning
	for e, err := range s.stream.Tail(s.Context(), rheo.Filter{}, &at) {
		s.noError(err)
		got = append(got, e.ID)
		if len(got) == len(want) {
			break
		}
	}
	equalList(s, "events of Tail", got, want)
}
