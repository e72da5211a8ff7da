package delivery_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

var faults = map[string]func(*database){
	"fails":                 func(d *database) { d.failsBefore = true },
	"loses the reply":       func(d *database) { d.failsAfter = true },
	"answers from the past": func(d *database) { d.isStale = true },
	"cuts replies short":    func(d *database) { d.maxRows = 1 },
	"conflicts": func(d *database) {
		for p := range d.rows {
			d.rows[p].Version = storeparts.RandomVersion()
		}
	},
	"loses one commit":   func(d *database) { d.goBack(1) },
	"loses five commits": func(d *database) { d.goBack(5) },
}

var groups = map[string]rheo.GroupConfig{
	"none":      {},
	"key":       {Ordering: rheo.OrderingKey},
	"partition": {Ordering: rheo.OrderingPartition},
	"filter":    {Ordering: rheo.OrderingKey, Filter: rheo.Filter{Where: []rheo.Condition{{Field: "type", Op: "!=", Value: "other"}}}},
}

// TestFaultAtEachCall plays one scene again and again, with a fault at the first call of the storage, at the second, and so on.
func TestFaultAtEachCall(t *testing.T) {
	tier.Ordinary(t)
	for kind := range kinds {
		for group, config := range groups {
			for name, fault := range faults {
				t.Run(kind+"/"+group+"/"+name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						for at, calls := 1, 1; at <= calls && !t.Failed(); at++ {
							s := &scene{T: t, db: newDatabase(config), config: config, handled: make(map[string]bool)}
							s.db.faultAt, s.db.fault = at, fault
							calls = s.play(newProcess(s.db, kind), newProcess(s.db, kind))
						}
					})
				})
			}
		}
	}
}

// scene has two processes that take turns to fetch, and hold their events for a while.
type scene struct {
	*testing.T
	db      *database
	config  rheo.GroupConfig
	handled map[string]bool // by ID

	expectsNoKeys bool // each fetch begins with that guess
}

// play returns the number of calls that a fault may hit.
func (s *scene) play(a, b process) (calls int) {
	var heldByA, heldByB []*rheo.Delivery
	for _, keys := range []string{"abXabcYa", "baZZ", "ccXa"} {
		s.db.appendEvents(0, keys)
		s.db.appendEvents(1, keys[1:])
		s.handleEvents(a, heldByA)
		heldByA = s.fetchEvents(a, 2)
		s.handleEvents(a, s.fetchEvents(a, 2))
		s.handleEvents(b, heldByB)
		heldByB = s.fetchEvents(b, 3)
	}
	s.handleEvents(a, heldByA)
	s.handleEvents(b, heldByB)
	calls = s.db.calls
	s.db.faultAt, s.db.failsBefore, s.db.failsAfter = 0, false, false
	s.db.now = s.db.now.Add(2 * leaseDuration)
	for range 12 {
		s.handleEvents(a, s.fetchEvents(a, 100))
	}
	for p, log := range s.db.log {
		for _, e := range log {
			if s.isWanted(&e) && !s.handled[e.ID] {
				s.Errorf("event %d of partition %d has reached no handler", e.Sequence, p)
			}
		}
		l, err := storeparts.DecodeLedger(s.db.rows[p].Encoded, 0, p)
		if err != nil || l.Missed() > 0 || l.Frontier() != int64(len(log)) {
			s.Errorf("partition %d has %d events, and the ledger is %+v, %v", p, len(log), l, err)
		}
	}
	return calls
}

func (s *scene) isWanted(e *rheo.Event) bool {
	return len(s.config.Filter.Where) == 0 || e.Type != "other"
}

func (s *scene) fetchEvents(p process, most int) []*rheo.Delivery {
	if s.expectsNoKeys {
		mustExpectNoKeys(s.T, p)
	}
	deliveries, _, err := p.fetch(s.Context(), most)
	if err != nil && (len(deliveries) > 0 || !errors.Is(err, errBefore) && !errors.Is(err, errAfter)) {
		s.Errorf("fetched %d events, %v", len(deliveries), err)
	}
	for i, d := range deliveries {
		if d.ID == "" || d.Payload == nil || d.Sequence != d.Lease.Sequence {
			s.Fatalf("fetched %+v", d)
		}
		log := s.db.log[d.Partition]
		if s.config.Ordering == "" || len(log) < int(d.Sequence) {
			continue
		}
		for _, e := range log[:d.Sequence-1] {
			isInBatch := slices.ContainsFunc(deliveries[:i], func(other *rheo.Delivery) bool { return other.ID == e.ID })
			if s.isWanted(&e) && (e.Key == d.Key || s.config.Ordering == rheo.OrderingPartition) && !s.handled[e.ID] && !isInBatch {
				s.Errorf("call %d: event %d of partition %d comes before event %d is handled", s.db.calls, d.Sequence, d.Partition, e.Sequence)
			}
		}
	}
	return deliveries
}

func (s *scene) handleEvents(p process, deliveries []*rheo.Delivery) {
	for _, d := range deliveries {
		s.handled[d.ID] = true
	}
	err := p.settle(s.Context(), store.Acknowledge, deliveries)
	if err != nil && !errors.Is(err, rheo.ErrStaleLease) && !errors.Is(err, errBefore) && !errors.Is(err, errAfter) {
		s.Errorf("settle: %v", err)
	}
}
