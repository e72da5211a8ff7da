package storetest

import (
	"encoding/json"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// Two versions of a program and an operator set the filter of one group.
func ownFilterApplies(s *subject) {
	s.createStream(1)
	ensure := func(isOperator bool, types ...string) *rheo.Group {
		s.Helper()
		client := rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), IsOperator: isOperator})
		filter := rheo.Filter{Types: types, Where: []rheo.Condition{ // a database may normalize these values
			{Field: "sequence", Op: "<", Value: json.Number("1.0e3")},
			{Field: "timestamp", Op: ">", Value: time.Unix(1, 1500).In(time.FixedZone("", 3600))},
		}}
		config := &rheo.GroupConfig{Filter: filter, MinRetryDelay: time.Hour}
		group, err := client.Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", config)
		s.noError(err)
		return group
	}
	old := rheo.NewReceiver(ensure(false, "placed"), nil)
	s.Cleanup(func() { _ = old.Close() })
	expect := func(who, eventType string) {
		s.Helper()
		equal(s, "who has set the filter", s.groupInfo("g").FilterSetBy, who)
		deliveries, err := old.Receive(s.Context(), 1)
		s.noError(err)
		equal(s, "type", deliveries[0].Type, eventType)
		equal(s, "attempt", deliveries[0].Attempt, 1)
		s.noError(old.Settle(s.Context(), nil, deliveries...))
	}

	ensure(false, "placed", "refunded")
	s.appendEvents(rheo.Event{Type: "refunded"}, rheo.Event{Type: "placed"})
	expect("program", "placed")

	s.rewriteDocuments(func(document string) string { return strings.ReplaceAll(document, "refunded", "paid") })
	s.appendEvents(rheo.Event{Type: "paid"})
	expect("", "paid")

	ensure(true, "placed", "shipped")
	s.appendEvents(rheo.Event{Type: "shipped"})
	expect("operator", "shipped")
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 1)

	ensure(false, "placed")
	ensure(true, "placed")
	equal(s, "who has confirmed the filter", s.groupInfo("g").FilterSetBy, "operator")
}

func newTypeIsLeftToCanary(s *subject) {
	s.createStream(1)
	start := func(types ...string) *rheo.Receiver {
		s.Helper()
		config := &rheo.GroupConfig{Filter: rheo.Filter{Types: types}, MaxAttempts: 1, Revision: 1}
		group, err := newClient(s.store).Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", config)
		s.noError(err)
		receiver := rheo.NewReceiver(group, nil)
		s.Cleanup(func() { _ = receiver.Close() })
		return receiver
	}
	expect := func(receiver *rheo.Receiver, eventType string) {
		s.Helper()
		deliveries, err := receiver.Receive(s.Context(), 1)
		s.noError(err)
		equal(s, "type", deliveries[0].Type, eventType)
		equal(s, "attempt", deliveries[0].Attempt, 1)
		s.noError(receiver.Settle(s.Context(), nil, deliveries...))
	}
	runOldProcess := func() {
		s.Helper()
		s.appendEvents(rheo.Event{Type: "refunded"}, rheo.Event{Type: "placed"})
		old := start("placed")
		expect(old, "placed")
		s.noError(old.Close())
	}

	canary := start("placed", "refunded")
	s.appendEvents(rheo.Event{Type: "placed"})
	expect(canary, "placed")
	s.awaitProcesses("g", func(processes []rheo.ProcessInfo) bool {
		return slices.ContainsFunc(processes, func(p rheo.ProcessInfo) bool { return p.Filter != nil })
	})
	runOldProcess()
	equal(s, "dead letters beside the canary", len(s.deadLetters("g")), 0)
	s.clock.Advance(5 * time.Second)
	expect(canary, "refunded")

	s.noError(canary.Close())
	runOldProcess()
	equal(s, "dead letters without the canary", len(s.deadLetters("g")), 1)
}

// ensureTypes ensures the group "g" as a process that is starting.
func (s *subject) ensureTypes(config rheo.GroupConfig, types ...string) *rheo.Group {
	s.Helper()
	config.Filter.Types = types
	group, err := newClient(s.store).Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", &config)
	s.noError(err)
	return group
}

// setTypes replaces the filter of the group "g" as an operator.
func (s *subject) setTypes(types ...string) {
	s.Helper()
	s.setGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: types}})
}

func (s *subject) expectReceived(receiver *rheo.Receiver, eventType string, outcome error) {
	s.Helper()
	deliveries, err := receiver.Receive(s.Context(), 1)
	s.noError(err)
	equal(s, "type", deliveries[0].Type, eventType)
	s.noError(receiver.Settle(s.Context(), outcome, deliveries...))
}

func removedTypeIsSkipped(s *subject) {
	s.createStream(1)
	config := rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 1, Revision: 1}
	old := rheo.NewReceiver(s.ensureTypes(config, "placed", "viewed"), nil)
	s.Cleanup(func() { _ = old.Close() })
	s.appendEvents(rheo.Event{Type: "viewed", Key: "ann"})
	s.expectReceived(old, "viewed", rheo.Release(0))
	s.noError(old.Close())

	next := config
	next.Revision++
	s.setTypes("placed")
	current := rheo.NewReceiver(s.ensureTypes(next, "placed"), nil)
	s.Cleanup(func() { _ = current.Close() })
	s.ensureTypes(config, "placed", "viewed") // an old process restarts
	s.appendEvents(rheo.Event{Type: "viewed", Key: "ann"}, rheo.Event{Type: "placed", Key: "ann"})
	s.expectReceived(current, "placed", nil)
	equal(s, "dead letters", len(s.deadLetters("g")), 0)
}

func firstFilterIsLifted(s *subject) {
	s.createStream(1, "g")
	liftAndExpect := func(want ...string) {
		s.Helper()
		all := rheo.GroupConfig{Filter: rheo.FilterFor()}
		s.noError(s.store.EnsureGroup(changes.WithRole(s.Context(), changes.Lifter), s.stream.Name(), "g", all, []int64{0}))
		s.appendEvents(rheo.Event{Type: "refunded"}, rheo.Event{Type: "placed"})
		deliveries := s.fetchEvents("g", len(want))
		s.ack(deliveries...)
		for i, d := range deliveries {
			equal(s, "type", d.Type, want[i])
		}
	}
	for range 2 { // the deploy is tried again
		s.ensureTypes(rheo.GroupConfig{}, "placed")
		s.appendEvents(rheo.Event{Type: "refunded"})
		s.fetchAll("g")
		liftAndExpect("refunded", "placed")
	}
	s.setTypes("placed")
	liftAndExpect("placed")
}

// awaitProcesses polls until the group lists the expected processes, which save their first heartbeat in the
// background.
func (s *subject) awaitProcesses(group string, isExpected func([]rheo.ProcessInfo) bool) {
	s.Helper()
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for {
		info, err := s.stream.Group(group).Info(s.Context()) // fails once the case times out
		s.noError(err)
		if isExpected(info.Processes) {
			return
		}
		<-poll.C
	}
}
