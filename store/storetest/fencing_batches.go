package storetest

import (
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A store may keep all the leases of a fetch in a single record. These cases take some events out of such a batch, and
// check that only those events lose their leases.

// A loss is an action that ends some of the leases in a fetched batch of events 1 to 8.
type loss struct {
	name string
	lost []int64 // sequences of the events that lose their leases
	// cause performs the action, and returns the deliveries that other consumers hold afterwards.
	cause func(s *subject, group string, batch []*rheo.Delivery) []*rheo.Delivery
}

func lossesByConsumers() []loss {
	all := []int64{1, 2, 3, 4, 5, 6, 7, 8}
	ack := func(from, to int) func(*subject, string, []*rheo.Delivery) []*rheo.Delivery {
		return func(s *subject, _ string, batch []*rheo.Delivery) []*rheo.Delivery {
			s.Helper()
			s.ack(batch[from-1 : to]...)
			return nil
		}
	}
	return []loss{
		{"nothing", nil, func(*subject, string, []*rheo.Delivery) []*rheo.Delivery { return nil }},
		{"a renewal", nil, func(s *subject, g string, batch []*rheo.Delivery) []*rheo.Delivery {
			s.renew(g, 2*leaseDuration, batch...)
			return nil
		}},
		{"the end of the leases", nil, func(s *subject, _ string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.expireLeases()
			return nil
		}},
		{"a fetch of all", all, func(s *subject, g string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.expireLeases()
			return s.fetchNext(g, all...)
		}},
		{"a fetch of some", []int64{1, 2, 3}, func(s *subject, g string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.expireLeases()
			return s.fetchNext(g, 1, 2, 3)
		}},
		{"an ack of the first", []int64{1, 2}, ack(1, 2)},
		{"an ack in the middle", []int64{4, 5}, ack(4, 5)},
		{"an ack of the last", []int64{8}, ack(8, 8)},
		{"a rejection", []int64{3, 4}, func(s *subject, _ string, batch []*rheo.Delivery) []*rheo.Delivery {
			s.reject("settled", batch[2:4]...)
			return nil
		}},
		{"a release and a fetch", []int64{1, 2, 3}, func(s *subject, g string, batch []*rheo.Delivery) []*rheo.Delivery {
			s.release(batch[:3]...)
			return s.fetchNext(g, 1, 2, 3)
		}},
		{"a retry and a fetch", []int64{6, 7}, func(s *subject, g string, batch []*rheo.Delivery) []*rheo.Delivery {
			s.retry("again", 0, batch[5:7]...)
			return s.fetchNext(g, 6, 7)
		}},
	}
}

func lossesByReplay() []loss {
	all := []int64{1, 2, 3, 4, 5, 6, 7, 8}
	return []loss{
		{"a replay", []int64{5, 6, 7, 8}, func(s *subject, g string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.replay(g, sequencesFrom(5))
			return s.fetchNext(g, 5, 6, 7, 8)
		}},
		{"a replay of some", []int64{3, 6}, func(s *subject, g string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.replay(g, rheo.Filter{IDs: []string{idAt(0, 3), idAt(0, 6)}})
			return s.fetchNext(g, 3, 6)
		}},
		{"a seek", all, func(s *subject, g string, _ []*rheo.Delivery) []*rheo.Delivery {
			s.seek(g, rheo.Beginning)
			return s.fetchNext(g, all...)
		}},
	}
}

func batchWithLostLeases(s *subject) { s.checkBatchesAfter(lossesByConsumers()) }

func batchWithReplayedEvents(s *subject) { s.checkBatchesAfter(lossesByReplay()) }

func (s *subject) checkBatchesAfter(losses []loss) {
	s.Helper()
	s.createStream(1)
	s.fillPartition(0, 8)
	for _, l := range losses {
		for _, outcome := range allOutcomes() {
			s.checkBatchAfter(l, outcome, 1, 8)
		}
		for _, part := range [][2]int{{1, 4}, {3, 6}, {4, 8}} {
			s.checkBatchAfter(l, store.Acknowledge, part[0], part[1])
		}
	}
}

// checkBatchAfter causes the loss and then settles the sequences first through last in one call. The store must refuse
// the lost leases, and other consumers' leases must stay valid.
func (s *subject) checkBatchAfter(l loss, outcome store.Outcome, first, last int) {
	s.Helper()
	what := fmt.Sprintf("%s of %d to %d after %s", outcome, first, last, l.name)
	group := fmt.Sprintf("%s %s %d-%d", l.name, outcome, first, last)
	s.createGroup(group, rheo.GroupConfig{})
	batch := s.fetchNext(group, 1, 2, 3, 4, 5, 6, 7, 8)
	others := l.cause(s, group, batch)
	part := batch[first-1 : last]
	for i, err := range s.settle(group, settlementsOf(store.Settlement{Outcome: outcome}, part...)...) {
		if slices.Contains(l.lost, part[i].Sequence) {
			s.checkError(fmt.Sprintf("%s: event %d", what, part[i].Sequence), err, rheo.ErrStaleLease)
		} else if err != nil {
			s.Fatalf("%s: event %d: %v", what, part[i].Sequence, err)
		}
	}
	for _, err := range s.settle(group, settlementsOf(store.Settlement{Outcome: store.Acknowledge}, part...)...) {
		s.checkError(what+", and again", err, rheo.ErrStaleLease)
	}
	s.ack(others...)
	rest := slices.DeleteFunc(slices.Clone(batch), func(d *rheo.Delivery) bool {
		return slices.Contains(l.lost, d.Sequence) || slices.Contains(part, d)
	})
	s.ack(rest...)
}
