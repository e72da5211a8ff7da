package redisstore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

func TestFetchReportsWhatItLeaves(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "all", "none")
	s.appendEvents(t, newEvents(500)...)

	filtered := fetchRequest("none", 10)
	filtered.Where = []store.Predicate{{Field: "type", Op: "in", Values: []any{"other"}}}
	for _, step := range []struct {
		name                      string
		request                   store.FetchRequest
		isCaughtUp, leavesNothing bool
	}{
		{"in a backlog", fetchRequest("all", 10), false, false},
		{"near the end", fetchRequest("all", 480), true, false},
		{"at the end", fetchRequest("all", 20), true, true},
		{"after skipping to the end", filtered, true, true},
	} {
		_, report, err := s.Fetch(t.Context(), step.request)
		if err != nil || report.IsCaughtUp != step.isCaughtUp || report.LeavesNothing != step.leavesNothing {
			t.Errorf("%s: report %+v, %v", step.name, report, err)
		}
	}
}

func TestEventsDuringAFetchDoNotRepeatIt(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"wanted"}}})
	s.appendKeyed(t, 5, oneKey("other"))
	s.redis.AddHook(&failoverHook{then: func() { s.appendKeyed(t, 1, oneKey("other")) }})

	_, report, err := s.Fetch(t.Context(), fetchRequest("g", 10))
	if err != nil || report.Skipped != 5 || !report.LeavesNothing {
		t.Errorf("report %+v, %v; want 5 events skipped and nothing left", report, err)
	}
}

func TestFewNewEventsNeedNoSeparateRead(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createKeyed(t, rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"wanted"}}})
	s.appendKeyed(t, 2, oneKey("other"))
	s.appendKeyed(t, 1, oneKey("wanted"))
	s.redis.AddHook(&failoverHook{then: func() { t.Error("the fetch read the log in a separate round trip") }})

	deliveries, report, err := s.Fetch(t.Context(), fetchRequest("g", 10))
	if err != nil || len(deliveries) != 1 || deliveries[0].Key != "wanted" || report.Skipped != 2 {
		t.Errorf("%d deliveries, report %+v, %v; want the wanted event, and 2 skipped", len(deliveries), report, err)
	}
}
