package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check the promises of Group.ReplaySkipped. It misses no event that the filter skipped after the group had
// once selected it, reaches back to no other skipped event, and repeats no more handled events than it has announced.

func skippedCases() []testCase {
	return addNeed(recordsChanges, addNeed(historyKeeper, []testCase{
		{name: "a replay of the period has exactly what the filter had lost", run: lostTypeComesBack},
		{name: "a period includes the unfinished and redriven events of the lost type", run: periodHasEarlierEvents},
		{name: "random changes of the filter lose no event", run: randomFiltersLoseNothing},
		{name: "a filter that changes during fetches loses no event", run: changeDuringFetchesLosesNothing},
	}))
}

// appendTyped appends an event for each ID, with the ID's first letter as its type.
func (s *subject) appendTyped(ids string) {
	s.Helper()
	for id := range strings.FieldsSeq(ids) {
		s.appendEvents(rheo.Event{ID: id, Type: id[:1]})
	}
}

func (s *subject) skippedPeriods() []rheo.SkippedPeriod {
	s.Helper()
	periods, err := s.stream.Group("g").SkippedPeriods(s.Context())
	s.noError(err)
	return periods
}

func (s *subject) replaySkipped(period *rheo.SkippedPeriod) {
	s.Helper()
	_, err := s.stream.Group("g").ReplaySkipped(s.Context(), *period)
	s.noError(err)
}

func lostTypeComesBack(s *subject) {
	s.createStream(1)
	deploy := func(types, ids string) {
		s.Helper()
		s.setTypes(strings.Fields(types)...)
		s.appendTyped(ids)
		s.finishAll("g")
	}
	deploy("a", "a1 b1 c1")
	deploy("a b", "a2 b2 c2")
	equal(s, "periods after a new type", len(s.skippedPeriods()), 0)
	deploy("a", "a3 b3 c3")
	equal(s, "periods while the type is lost", len(s.skippedPeriods()), 0)
	deploy("a b", "a4 b4 c4")
	deploy("a", "b5 a5 b6")
	deploy("a b c", "a7 b7 c7")

	for _, want := range [][]string{{"b5", "b6"}, {"b3"}} {
		period := s.skippedPeriods()[0]
		equal(s, "events of the period", period.Events, int64(len(want)))
		equal(s, "events that may be repeated", period.MayRepeat, 0)
		equalList(s, "types of the period", period.Types, []string{"b"})
		s.replaySkipped(&period)
		equalList(s, "replayed events", s.finishAll("g"), want)
		_, err := s.stream.Group("g").ReplaySkipped(s.Context(), period)
		s.checkError("a second replay", err, rheo.ErrNotFound)
	}
	equal(s, "periods at the end", len(s.skippedPeriods()), 0)
}

func periodHasEarlierEvents(s *subject) {
	s.createStream(1)
	group := s.ensureTypes(rheo.GroupConfig{}, "a", "b")
	s.appendTyped("a1 b1 b2 a2 b3 b4")
	deliveries := s.fetchAll("g", 1, 2, 3, 4, 5, 6)
	s.reject("bug", deliveries[1], deliveries[3])
	s.ack(deliveries[2], deliveries[5])

	// The consumers skip what they still get of the lost type. Event a1 stays in flight throughout.
	s.setTypes("a")
	_, err := group.RedriveAll(s.Context(), rheo.Filter{})
	s.noError(err)
	s.ack(deliveries[4])
	s.appendTyped("b5")
	s.finishAll("g")

	s.ensureTypes(rheo.GroupConfig{}, "a", "b")
	period := s.skippedPeriods()[0]
	equal(s, "events that may be repeated", period.MayRepeat, 3)
	s.replaySkipped(&period)
	equalList(s, "replayed events", s.finishAll("g"), []string{"b1", "b3", "b4", "b5"})
}

// filterModel plays the consumers of a group whose filter changes, and notes what happens to each event.
type filterModel struct {
	*subject
	random    *rand.Rand
	filters   []func(*rheo.Event) bool
	unreached []rheo.Event
	inFlight  []*rheo.Delivery
	owed      []string // the events that some filter had selected by the time that the group reached them
	handled   map[string]int64
	announced int64 // the sum of MayRepeat
}

func randomFiltersLoseNothing(s *subject) {
	s.createStream(2)
	m := &filterModel{subject: s, random: s.newRandom(), handled: make(map[string]int64)}
	m.setFilter(m.chooseFilter())
	for round := range 12 {
		for i := range 6 {
			event := rheo.Event{ID: fmt.Sprint(round, "-", i), Type: m.chooseOne("a b c"), Key: m.chooseOne("k l m")}
			m.unreached = append(m.unreached, s.appendEvents(event)...)
		}
		if m.random.IntN(5) > 0 {
			m.work(m.chooseOutcome)
		}
		switch m.random.IntN(6) {
		case 0:
			m.redrive()
		case 1:
			m.replayLatest()
		default:
			m.setFilter(m.chooseFilter())
		}
	}
	m.setFilter(rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}})
	m.redrive()
	for isMore := true; isMore; isMore = m.replayLatest() {
		m.work(func() store.Outcome { return store.Acknowledge })
	}

	var repeated int64
	for id, n := range m.handled {
		repeated += n - 1
		if !slices.Contains(m.owed, id) {
			s.Errorf("event %s was delivered, but precedes the first filter that selects it", id)
		}
	}
	equal(s, "handled events", len(m.handled), len(m.owed))
	if repeated > m.announced {
		s.Errorf("%d events were repeated, but the periods announced only %d", repeated, m.announced)
	}
}

func (m *filterModel) chooseOne(words string) string {
	list := strings.Fields(words)
	return list[m.random.IntN(len(list))]
}

func (m *filterModel) chooseFilter() rheo.Filter {
	filter := rheo.Filter{Types: strings.Split(m.chooseOne("a b ab ac bc abc"), "")}
	switch m.random.IntN(6) {
	case 0:
		filter.Keys = []string{m.chooseOne("k l"), "m"}
	case 1:
		filter = rheo.Filter{Where: []rheo.Condition{{Field: "type", Op: "!=", Value: m.chooseOne("a b")}}}
	}
	return filter
}

// chooseOutcome returns Release for an event that stays in flight.
func (m *filterModel) chooseOutcome() store.Outcome {
	outcomes := []store.Outcome{store.Acknowledge, store.Acknowledge, store.Acknowledge, store.Release, store.Reject}
	return outcomes[m.random.IntN(len(outcomes))]
}

func (m *filterModel) setFilter(filter rheo.Filter) {
	m.setGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingNone, Filter: filter})
	selects, err := filter.Matcher()
	m.noError(err)
	m.filters = append(m.filters, selects)
}

func (m *filterModel) redrive() {
	_, err := m.stream.Group("g").RedriveAll(m.Context(), rheo.Filter{})
	m.noError(err)
}

func (m *filterModel) replayLatest() (wasFound bool) {
	m.release(m.inFlight...) // a replay would revoke their leases
	m.inFlight = nil
	periods := m.skippedPeriods()
	if len(periods) == 0 {
		return false
	}
	m.announced += periods[0].MayRepeat
	m.replaySkipped(&periods[0])
	return true
}

// work reads to the end of the log. Like a consumer, it skips the events that the present filter excludes.
func (m *filterModel) work(chooseOutcome func() store.Outcome) {
	for i := range m.unreached {
		event := &m.unreached[i]
		if slices.ContainsFunc(m.filters, func(selects func(*rheo.Event) bool) bool { return selects(event) }) {
			m.owed = append(m.owed, event.ID)
		}
	}
	m.unreached = nil
	deliveries := slices.Concat(m.inFlight, m.fetchEvents("g", store.MaxBatch))
	m.inFlight = nil
	selects := m.filters[len(m.filters)-1]
	for _, d := range deliveries {
		outcome := chooseOutcome()
		switch {
		case outcome == store.Release:
			m.inFlight = append(m.inFlight, d)
		case !selects(&d.Event):
			m.ack(d)
		case outcome == store.Reject:
			m.reject("bug", d)
		default:
			m.handled[d.ID]++
			m.ack(d)
		}
	}
}

func changeDuringFetchesLosesNothing(s *subject) {
	s.createStream(1)
	s.ensureTypes(rheo.GroupConfig{}, "a", "b")
	var appended, handled []string
	var isDone atomic.Bool
	s.runTogether(2, func(i int) error {
		if i == 0 {
			defer isDone.Store(true)
			return s.tryFlipFilter()
		}
		for !isDone.Load() {
			id := fmt.Sprint(len(appended))
			appended = append(appended, id)
			if _, err := s.stream.Append(s.Context(), rheo.Event{ID: id, Type: "b"}); err != nil {
				return err
			}
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 10})
			if err != nil {
				return err
			}
			handled = append(handled, deliveredIDs(deliveries)...)
			if err := s.tryAck(s.store, deliveries...); err != nil {
				return err
			}
		}
		return nil
	})
	for _, period := range s.skippedPeriods() {
		s.replaySkipped(&period)
	}
	handled = append(handled, s.finishAll("g")...)
	slices.Sort(handled)
	slices.Sort(appended)
	equalList(s, "handled events", slices.Compact(handled), appended)
}

// tryFlipFilter makes the filter lose type b and get it back, several times.
func (s *subject) tryFlipFilter() error {
	stream := newOperator(s.store).Stream(s.stream.Name())
	for range 5 {
		for _, types := range [][]string{{"a"}, {"a", "b"}} {
			if _, err := stream.EnsureGroup(s.Context(), "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: types}}); err != nil {
				return err
			}
		}
	}
	return nil
}
