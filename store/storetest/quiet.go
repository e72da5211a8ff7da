package storetest

import (
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Because a quiet group is polled only once a minute, a group with any unfinished event must not count as quiet,
// whatever that event is waiting for.
func findQuietGroups(s *subject) {
	finder, ok := s.store.(store.QuietFinder)
	if !ok {
		s.Logf("the store is no store.QuietFinder, so all its groups are polled")
		return
	}
	all := []string{"done", "in flight", "new", "paused", "retry"}
	s.createStream(2, all...)
	expect := func(want ...string) {
		s.Helper()
		names := []store.GroupName{{Stream: "missing", Group: "new"}, {Stream: s.stream.Name(), Group: "missing"}}
		for _, g := range all {
			names = append(names, store.GroupName{Stream: s.stream.Name(), Group: g})
		}
		found, _, err := finder.FindQuiet(s.Context(), names)
		s.noError(err)
		var quiet []string
		for _, g := range found {
			quiet = append(quiet, g.Group)
		}
		equalList(s, "quiet groups", sortIDs(quiet), want)
	}
	expect(all...)
	s.fillPartition(1, 1)
	expect()
	s.ack(s.fetchEvents("done", 1)...)
	inFlight := s.fetchEvents("in flight", 1)
	s.retry("later", time.Hour, s.fetchEvents("retry", 1)...)
	s.noError(s.stream.Group("paused").Pause(s.Context(), "for a minute", s.clock.Now().Add(time.Minute)))
	expect("done")
	s.replay("done", sequencesFrom(1))
	expect()
	_, _, err := finder.FindQuiet(s.Context(), nil)
	s.noError(err)

	s.noError(errors.Join(s.renew("in flight", time.Hour, inFlight...)...))
	s.clock.Advance(30 * time.Minute)
	// The store may use this fetch to clean up the lease's original expiry.
	s.fetchReport("in flight", store.FetchRequest{Max: 1, LeaseDuration: leaseDuration})
	expect()
}

func (m *model) checkQuiet(g *modelGroup) {
	m.Helper()
	finder, ok := m.store.(store.QuietFinder)
	hasOpen := slices.ContainsFunc(g.partitions, func(p *modelPartition) bool { return len(p.openSequences()) > 0 })
	if !ok || !hasOpen {
		return
	}
	quiet, _, err := finder.FindQuiet(m.Context(), []store.GroupName{{Stream: m.stream.Name(), Group: g.name}})
	m.noError(err)
	equal(m.subject, "group "+g.name+" is quiet", len(quiet) > 0, false)
}
