package storetest

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Most cases play a consumer by hand, so that they decide when an event is fetched and how its lease ends. This file
// has these steps:
//
//	deliveries := s.fetchNext("g", 1, 2)   // the group must get exactly the events 1 and 2
//	s.ack(deliveries[0])
//	s.expireLeases()                       // as if the process of event 2 had ended

// tryFetch fetches once. Fields of the request that are zero get a default.
func (s *subject) tryFetch(from rheo.Store, group string, r store.FetchRequest) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.tryFetchReport(from, group, r)
	return deliveries, err
}

// tryFetchReport is like tryFetch. It also returns the report.
func (s *subject) tryFetchReport(from rheo.Store, group string, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	r.Stream = s.stream.Name()
	r.Group = group
	r.Consumer = cmp.Or(r.Consumer, "consumer")
	r.Max = cmp.Or(r.Max, 1)
	r.LeaseDuration = cmp.Or(r.LeaseDuration, leaseDuration)
	return from.Fetch(s.Context(), r)
}

// fetchOnce fetches once. The store may return fewer events than are due.
func (s *subject) fetchOnce(group string, r store.FetchRequest) []*rheo.Delivery {
	s.Helper()
	deliveries, _ := s.fetchReport(group, r)
	return deliveries
}

// fetchReport is like fetchOnce. It also returns the report.
func (s *subject) fetchReport(group string, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport) {
	s.Helper()
	deliveries, report, err := s.tryFetchReport(s.store, group, r)
	s.noError(err)
	if len(deliveries) > max(1, r.Max) {
		s.Fatalf("a fetch of at most %d events returned %d", r.Max, len(deliveries))
	}
	return deliveries, report
}

// fetchEvents fetches until it has n events, or until nothing is due.
func (s *subject) fetchEvents(group string, n int) []*rheo.Delivery {
	s.Helper()
	return s.fetchEventsFor(group, n, leaseDuration)
}

func (s *subject) fetchEventsFor(group string, n int, d time.Duration) []*rheo.Delivery {
	s.Helper()
	var deliveries []*rheo.Delivery
	for len(deliveries) < n {
		more, report := s.fetchReport(group, store.FetchRequest{Max: min(n-len(deliveries), store.MaxBatch), LeaseDuration: d})
		if len(more) == 0 && report.Skipped == 0 {
			break
		}
		deliveries = append(deliveries, more...)
	}
	return deliveries
}

// fetchNext fetches as many events as there are sequences, and fails the test unless it gets exactly these. The stream must have
// one partition.
func (s *subject) fetchNext(group string, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetchEvents(group, len(sequences))
	equalList(s, "sequences fetched", sequencesOf(deliveries), sequences)
	return deliveries
}

// fetchAll fetches all events that are due, and fails the test unless they are exactly these, in this order.
func (s *subject) fetchAll(group string, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetchEvents(group, 2*store.MaxBatch)
	equalList(s, "sequences that are due", sequencesOf(deliveries), sequences)
	return deliveries
}

func sequencesOf(deliveries []*rheo.Delivery) []int64 {
	sequences := make([]int64, len(deliveries))
	for i, d := range deliveries {
		sequences[i] = d.Sequence
	}
	return sequences
}

func deliveredIDs(deliveries []*rheo.Delivery) []string {
	ids := make([]string, len(deliveries))
	for i, d := range deliveries {
		ids[i] = d.ID
	}
	return ids
}

// settlementsOf returns a settlement like s for each delivery.
func settlementsOf(s store.Settlement, deliveries ...*rheo.Delivery) []store.Settlement {
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = s
		settlements[i].Lease = d.Lease
	}
	return settlements
}

// settleAll ends the leases of the deliveries in the same way. There may be deliveries of several groups.
func (s *subject) settleAll(how store.Settlement, deliveries []*rheo.Delivery) {
	s.Helper()
	s.noError(s.trySettle(s.store, how, deliveries...))
}

// trySettle is like settleAll. It returns the errors of all leases, joined.
func (s *subject) trySettle(in rheo.Store, how store.Settlement, deliveries ...*rheo.Delivery) error {
	for len(deliveries) > 0 {
		first := deliveries[0]
		n := slices.IndexFunc(deliveries, func(d *rheo.Delivery) bool { return d.Stream != first.Stream || d.Group != first.Group })
		if n < 0 {
			n = len(deliveries)
		}
		results, err := in.Settle(s.Context(), store.SettleRequest{
			Stream: first.Stream, Group: first.Group, Settlements: settlementsOf(how, deliveries[:n]...),
		})
		if err := joinErrors(results, err); err != nil {
			return err
		}
		deliveries = deliveries[n:]
	}
	return nil
}

func (s *subject) tryAck(in rheo.Store, deliveries ...*rheo.Delivery) error {
	return s.trySettle(in, store.Settlement{Outcome: store.Acknowledge}, deliveries...)
}

func (s *subject) ack(deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Acknowledge}, deliveries)
}

func (s *subject) retry(reason string, delay time.Duration, deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Retry, Reason: reason, Delay: delay}, deliveries)
}

func (s *subject) reject(reason string, deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Reject, Reason: reason}, deliveries)
}

func (s *subject) release(deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Release}, deliveries)
}

// settle returns the result for each settlement.
func (s *subject) settle(group string, settlements ...store.Settlement) []error {
	s.Helper()
	results, err := s.store.Settle(s.Context(), store.SettleRequest{Stream: s.stream.Name(), Group: group, Settlements: settlements})
	s.noError(err)
	equal(s, "number of results of a settle", len(results), len(settlements))
	return results
}

// renew returns the result for each lease. All deliveries must be of the group.
func (s *subject) renew(group string, d time.Duration, deliveries ...*rheo.Delivery) []error {
	s.Helper()
	results, err := s.tryRenew(group, d, deliveries...)
	s.noError(err)
	equal(s, "number of results of a renewal", len(results), len(deliveries))
	return results
}

func (s *subject) tryRenew(group string, d time.Duration, deliveries ...*rheo.Delivery) ([]error, error) {
	leases := make([]store.Lease, len(deliveries))
	for i := range deliveries {
		leases[i] = deliveries[i].Lease
	}
	return s.store.Renew(s.Context(), store.RenewRequest{Stream: s.stream.Name(), Group: group, Leases: leases, LeaseDuration: d})
}

// expireLeases lets the time of all leases end.
func (s *subject) expireLeases() { s.clock.Advance(leaseDuration + time.Second) }

// finishAll acknowledges all events that are due until none is left. It returns their IDs in the order of the deliveries.
func (s *subject) finishAll(group string) []string {
	s.Helper()
	var ids []string
	for {
		deliveries, report := s.fetchReport(group, store.FetchRequest{Max: 1000})
		if len(deliveries) == 0 && report.Skipped == 0 {
			return ids
		}
		ids = append(ids, deliveredIDs(deliveries)...)
		s.ack(deliveries...)
	}
}
