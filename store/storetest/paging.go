package storetest

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Taken together, the pages of a result must contain each event exactly once, even while events are being appended.

func pagingCases() []testCase {
	return []testCase{
		{name: "pages of every size have the same events as the whole result", isLarge: true, run: pagesAgree},
		{name: "descending pages end at the first event", run: descendingPagesEnd},
		{name: "a page is empty only after the last event", run: emptyPageIsLast},
		{name: "pages neither skip nor repeat events while others are appended", run: pagesWhileAppending},
		{name: "pages neither skip nor repeat events beside concurrent writers", run: pagesBesideWriters},
		{name: "the last event of a page can be kept as JSON", run: pageAfterJSON},
		{name: "Read reaches the end of a long partition page by page", run: readPageByPage},
		{name: "queries by time find each event of a long log, also if timestamps are out of order", isLarge: true, run: searchLongLog},
		{name: "time marks have erased events only where they should", run: marksOfErased},
		{name: "a stream does not get the time marks of a deleted one", run: searchStreamCreatedAgain},
		{name: "pages of large events lose none", isLarge: true, run: pagesOfLargeEvents},
		{name: "Tail continues at a saved position", run: tailContinues},
	}
}

// readPages reads a query page by page. After each page, it calls between with the number of pages so far.
func (s *subject) readPages(filter rheo.Filter, o rheo.QueryOptions, between func(pages int)) []string {
	s.Helper()
	var ids []string
	for n := 1; ; n++ {
		page, err := rheo.Collect(s.stream.Query(s.Context(), filter, &o))
		s.noError(err)
		if len(page) > o.Limit {
			s.Fatalf("a page of at most %d has %d events", o.Limit, len(page))
		}
		ids = append(ids, idsOf(page)...)
		if len(page) == 0 {
			return ids
		}
		if n > 10_000 {
			s.Fatalf("after %d pages there are still more", n)
		}
		o.After = &page[len(page)-1]
		between(n)
	}
}

func allSortings() map[string]rheo.QueryOptions {
	return map[string]rheo.QueryOptions{
		"by sequence":             {},
		"by sequence, descending": {Descending: true},
		"by time":                 {ByTime: true},
		"by time, descending":     {ByTime: true, Descending: true},
	}
}

func pagesAgree(s *subject) {
	s.appendScattered()
	s.fillPartition(1, 3)
	s.fillPartition(0, 2)
	for name, o := range allSortings() {
		for _, filter := range []rheo.Filter{{}, where("id", ">", "c"), where("id", "=", "none")} {
			o.Limit = 0
			whole := s.queryIDs(filter, o)
			for _, size := range []int{1, 2, 7, 100} {
				o.Limit = size
				equalList(s, fmt.Sprintf("%s, pages of %d", name, size), s.readPages(filter, o, func(int) {}), whole)
				equalList(s, fmt.Sprintf("%s, pages of %d from the store", name, size), s.readStorePages(o, filter), whole)
			}
		}
	}
}

// readStorePages is like readPages, but calls the store directly. Only the last page may be empty.
func (s *subject) readStorePages(o rheo.QueryOptions, filter rheo.Filter) []string {
	s.Helper()
	r := store.QueryRequest{Stream: s.stream.Name(), ByTime: o.ByTime, Descending: o.Descending, Limit: o.Limit}
	for _, c := range filter.Where {
		r.Where = append(r.Where, store.Predicate{Field: c.Field, Op: c.Op, Values: []any{c.Value}})
	}
	var ids []string
	for {
		page, more, err := s.store.Query(s.Context(), r)
		s.noError(err)
		ids = append(ids, idsOf(page)...)
		if !more {
			return ids
		}
		if len(page) == 0 || len(page) > o.Limit {
			s.Fatalf("a page of at most %d has %d events, and there are more", o.Limit, len(page))
		}
		last := page[len(page)-1]
		r.AfterTime = last.Timestamp
		r.AfterPartition = last.Partition
		r.AfterSequence = last.Sequence
	}
}

func descendingPagesEnd(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 10)
	for _, byTime := range []bool{false, true} {
		for _, size := range []int{1, 3, 5, 10, 11} {
			ids := s.readPages(rheo.Filter{}, rheo.QueryOptions{ByTime: byTime, Descending: true, Limit: size}, func(int) {})
			equal(s, "events", len(ids), 10)
			equal(s, "last event", ids[9], "0-1")
		}
	}
}

// The matching events are far apart. A store that limits how far it scans must still not return an empty page.
func emptyPageIsLast(s *subject) {
	s.createStream(2)
	n := s.scaleCount(4000)
	s.fillPartition(0, n)
	s.fillPartition(1, n)
	first := idAt(0, 1)
	last := idAt(1, int64(n))
	for name, o := range allSortings() {
		o.Limit = 1
		filter := where("payload.id", "in", []string{first, last})
		r := store.QueryRequest{
			Stream: s.stream.Name(), Where: []store.Predicate{{Field: "payload", Path: []string{"id"}, Op: "in", Values: []any{first, last}}},
			ByTime: o.ByTime, Descending: o.Descending, Limit: 1,
		}
		page, more, err := s.store.Query(s.Context(), r)
		s.noError(err)
		equal(s, name+": events of the first page", len(page), 1)
		equal(s, name+": more events", more, true)
		s.checkEachOnce(name, s.readPages(filter, o, func(int) {}), []string{first, last})
	}
}

// Every event that existed at the start must be returned, and no event may be returned twice.
func pagesWhileAppending(s *subject) {
	s.createStream(3)
	for p := range 3 {
		s.fillPartition(p, 6)
	}
	for name, o := range allSortings() {
		o.Limit = 4
		before := s.allIDs()
		ids := s.readPages(rheo.Filter{}, o, func(page int) {
			if page > 4 {
				return
			}
			s.clock.Advance(time.Second)
			s.fillPartition(page%3, 2)
			early := newEvent(fmt.Sprintf("%s %d", name, page))
			early.Timestamp = time.Date(2001, 1, page, 0, 0, 0, 0, time.UTC)
			s.appendTo((page+1)%3, early)
		})
		s.checkEachOnce(name, ids, before)
	}
}

func pagesBesideWriters(s *subject) {
	s.createStream(1)
	const writers = 3
	each := s.scaleCount(60)
	var writing atomic.Int32
	writing.Store(writers)
	var got []string
	s.runTogether(writers+1, func(i int) error {
		if i == writers {
			var err error
			got, err = s.readPagesWhile(func() bool { return writing.Load() > 0 })
			return err
		}
		defer writing.Add(-1)
		for n := range each {
			if _, err := s.stream.Append(s.Context(), newEvent(fmt.Sprintf("%d-%d", i, n))); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "events", len(got), writers*each)
	s.checkEachOnce("pages beside writers", got, s.allIDs())
}

// readPagesWhile keeps reading pages until more returns false, and then reads to the end.
func (s *subject) readPagesWhile(more func() bool) ([]string, error) {
	var ids []string
	o := rheo.QueryOptions{Limit: 5}
	for last := false; ; last = last || !more() {
		page, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, &o))
		if err != nil {
			return nil, err
		}
		ids = append(ids, idsOf(page)...)
		if len(page) > 0 {
			o.After = &page[len(page)-1]
		} else if last {
			return ids, nil
		}
	}
}

func pageAfterJSON(s *subject) {
	s.appendScattered()
	for name, o := range allSortings() {
		whole := s.queryIDs(rheo.Filter{}, o)
		o.Limit = 3
		equalList(s, name, s.readPages(rheo.Filter{}, o, func(int) {}), whole)
		var ids []string
		for {
			page, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, &o))
			s.noError(err)
			if len(page) == 0 {
				break
			}
			ids = append(ids, idsOf(page)...)
			raw, err := json.Marshal(page[len(page)-1])
			s.noError(err)
			o.After = new(rheo.Event)
			s.noError(json.Unmarshal(raw, o.After))
		}
		equalList(s, name, ids, whole)
	}
}

func readPageByPage(s *subject) {
	s.createStream(1)
	n := s.scaleCount(3000)
	s.fillPartition(0, n)
	var got []string
	for after := int64(0); ; {
		events, err := s.tryRead(s.store, 0, after, 130)
		s.noError(err)
		if len(events) == 0 {
			break
		}
		got = append(got, idsOf(events)...)
		after = events[len(events)-1].Sequence
	}
	equal(s, "events", len(got), n)
	s.checkEachOnce("reading page by page", got, s.allIDs())
}

func tailContinues(s *subject) {
	s.createStream(3)
	s.fillPartition(0, 3)
	s.fillPartition(1, 2)
	at := rheo.Beginning
	next := func(n int) []string {
		s.Helper()
		var ids []string
		for e, err := range s.stream.Tail(s.Context(), rheo.Filter{}, &at) {
			s.noError(err)
			ids = append(ids, e.ID)
			if len(ids) == n {
				break
			}
		}
		return sortIDs(ids)
	}
	first := append(next(2), next(3)...)
	equalList(s, "first events", sortIDs(first), []string{"0-1", "0-2", "0-3", "1-1", "1-2"})
	s.fillPartition(0, 1)
	s.fillPartition(2, 1)
	equalList(s, "events appended later", next(2), []string{"0-4", "2-1"})
	s.fillPartition(1, 5)
	equalList(s, "events appended even later", next(5), []string{"1-3", "1-4", "1-5", "1-6", "1-7"})
	s.createGroup("g", rheo.GroupConfig{Start: at})
	equal(s, "lag of a group that starts there", s.groupLag("g"), 0)
}
