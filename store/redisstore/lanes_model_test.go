package redisstore_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// openEvent is an event that the group of a laneModel has not finished.
type openEvent struct {
	key     string
	failed  int
	due     time.Time
	lease   *rheo.Delivery // nil unless it is in flight
	expired bool           // a lease has expired; a second one would make it a suspect
}

// laneModel makes random calls while many events wait. It checks that no event comes early or out of order, and that none is left out.
type laneModel struct {
	*subject
	t      *testing.T
	rng    *rand.Rand
	clock  *testClock
	config rheo.GroupConfig
	open   map[int64]*openEvent
	last   int64
	parked int // steps after which events were parked
}

func TestLanesAgainstModel(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for i, config := range []rheo.GroupConfig{{}, {Ordering: rheo.OrderingKey}, {MaxPerKey: 2}} {
		t.Run(fmt.Sprint(config.Ordering, config.MaxPerKey), func(t *testing.T) {
			t.Parallel()
			config.MaxAttempts = 1000
			m := &laneModel{t: t, rng: rand.New(rand.NewPCG(1, uint64(i))), clock: newTestClock(), config: config, open: make(map[int64]*openEvent)}
			m.subject = newSubject(t, redisstore.Options{Clock: m.clock})
			m.createKeyed(t, config)
			const steps = 1000
			actions := []func(){m.appendSome, m.fetchSome, m.fetchSome, m.fetchSome, m.settleSome, m.settleSome, m.passTime, m.repairSome}
			for range steps {
				actions[m.rng.IntN(len(actions))]()
				m.parked += int(m.do(t, "exists", m.key("turns:g")).(int64))
			}
			if m.parked < steps/4 {
				t.Errorf("events were parked after only %d steps", m.parked)
			}
		})
	}
}

func (m *laneModel) sequences() []int64 { return slices.Sorted(maps.Keys(m.open)) }

func (m *laneModel) appendSome() {
	if len(m.open) > 250 {
		return
	}
	m.appendKeyed(m.t, 1+m.rng.IntN(80), func(int) string {
		key := []string{"", "a", "a", "a", "b", "b", "c", fmt.Sprint(m.rng.IntN(30))}[m.rng.IntN(8)]
		m.last++
		m.open[m.last] = &openEvent{key: key}
		return key
	})
}

// isAllowed reports whether a fetch that has returned the events before may return this one, too.
func (m *laneModel) isAllowed(sequence int64, before []*rheo.Delivery) bool {
	e := m.open[sequence]
	if e == nil || e.lease != nil || e.due.After(m.clock.now) {
		return false
	}
	inFlight := 0
	for other, o := range m.open {
		switch {
		case e.key == "" || o.key != e.key:
		case m.config.Ordering == rheo.OrderingKey && (other < sequence || o.lease != nil) && !slices.Contains(before, o.lease):
			return false
		case o.lease != nil:
			inFlight++
		}
	}
	return m.config.MaxPerKey == 0 || inFlight < m.config.MaxPerKey
}

func (m *laneModel) fetchSome() {
	deliveries := m.fetchPast(m.t, 1+m.rng.IntN(40))
	for i, d := range deliveries {
		if !m.isAllowed(d.Sequence, deliveries[:i]) || d.Attempt != m.open[d.Sequence].failed+1 {
			m.t.Fatalf("a fetch has returned %v, but %d is %+v", sequencesOf(deliveries), d.Sequence, m.open[d.Sequence])
		}
		m.open[d.Sequence].lease = d
	}
	if len(deliveries) > 0 {
		return
	}
	for sequence := range m.open {
		if m.isAllowed(sequence, nil) {
			m.t.Fatalf("a fetch has returned nothing, but %d is due", sequence)
		}
	}
	pending, err := m.Pending(m.t.Context(), store.PendingRequest{Stream: "orders", Group: "g", Limit: 1000})
	if err != nil || len(pending) != len(m.open) {
		m.t.Fatalf("%d events are pending, want %d: %v", len(pending), len(m.open), err)
	}
	for _, p := range pending {
		if e := m.open[p.Sequence]; p.Attempts != e.failed || e.lease == nil && p.Until.IsZero() == e.due.After(m.clock.now) {
			m.t.Fatalf("the pending event is %+v, want %+v", p, e)
		}
	}
	m.checkCauses()
}

// checkCauses compares the counts of events that wait without having failed. Those whose lease has expired may count or not.
func (m *laneModel) checkCauses() {
	var least, most, delayed int64
	for _, e := range m.open {
		if e.lease != nil || e.failed > 0 {
			continue
		}
		most++
		if !e.expired {
			least++
		}
		if e.due.After(m.clock.now) {
			delayed++
		}
	}
	info, err := m.orders.Group("g").Info(m.t.Context())
	if n := info.Behind + info.PutOff; err != nil || n < least || n > most || info.PutOff < delayed {
		m.t.Fatalf("%d are behind and %d put off, want %d to %d together, and at least %d put off: %v", info.Behind, info.PutOff, least, most, delayed, err)
	}
}

func (m *laneModel) settleSome() {
	r := store.SettleRequest{Stream: "orders", Group: "g"}
	for _, sequence := range m.sequences() {
		e := m.open[sequence]
		if e.lease == nil || m.rng.IntN(4) == 0 && !e.expired {
			continue
		}
		s := store.Settlement{Lease: e.lease.Lease, Outcome: []store.Outcome{store.Acknowledge, store.Retry, store.Release}[m.rng.IntN(3)]}
		s.Delay = time.Duration([]int{0, 3500, 20_500}[m.rng.IntN(3)]) * time.Millisecond // it ends between two times of the clock
		e.lease, e.due = nil, m.clock.now.Add(s.Delay)
		switch s.Outcome {
		case store.Acknowledge:
			s.Delay = 0
			delete(m.open, sequence)
		case store.Retry:
			e.failed++
			e.expired = false
		default:
		}
		r.Settlements = append(r.Settlements, s)
	}
	if err := joinErrors(m.Settle(m.t.Context(), r)); err != nil {
		m.t.Fatal(err)
	}
}

// passTime lets some leases expire, and renews the others.
func (m *laneModel) passTime() {
	m.clock.advance(time.Duration(1+m.rng.IntN(2)) * time.Second)
	for _, sequence := range m.sequences() {
		e, d := m.open[sequence], leaseDuration
		if e.lease == nil {
			continue
		}
		held := e.lease
		if !e.expired && m.rng.IntN(10) == 0 {
			e.lease, e.expired, d = nil, true, time.Millisecond
		}
		if err := joinErrors(m.Renew(m.t.Context(), renewRequest(d, held))); err != nil {
			m.t.Fatal(err)
		}
	}
	m.clock.advance(time.Second)
}

func (m *laneModel) repairSome() {
	sequences := m.sequences()
	if len(sequences) == 0 {
		return
	}
	sequence := sequences[m.rng.IntN(min(len(sequences), 20))]
	e, ranges := m.open[sequence], map[int][]store.Range{0: {{From: sequence, To: sequence}}}
	action := []store.RepairAction{store.RetryNow, store.GiveUp, store.Replay, "erase"}[m.rng.IntN(4)]
	if action == "erase" {
		if _, err := m.Erase(m.t.Context(), store.EraseRequest{Stream: "orders", Ranges: ranges}); err != nil {
			m.t.Fatal(err)
		}
		delete(m.open, sequence)
		return
	}
	n, err := m.Repair(m.t.Context(), store.RepairRequest{Stream: "orders", Group: "g", Action: action, Ranges: ranges})
	if err != nil || n == 0 && e.lease == nil && e.failed > 0 && e.due.After(m.clock.now) {
		m.t.Fatalf("%s of %d has changed %d events: %v", action, sequence, n, err)
	}
	switch {
	case n == 0:
	case action == store.RetryNow:
		e.due = time.Time{}
	case action == store.GiveUp:
		delete(m.open, sequence)
	default:
		*e = openEvent{key: e.key}
	}
}
