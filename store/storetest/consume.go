package storetest

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Most cases act as the consumer themselves, so that they control when an event is fetched and how its lease ends:
//
//	deliveries := s.fetchNext("g", 1, 2)   // the group must get exactly events 1 and 2
//	s.ack(deliveries[0])
//	s.expireLeases()                       // as if the process had died while handling event 2

// tryFetch makes one fetch, with defaults for the fields that r leaves unset.
func (s *subject) tryFetch(from rheo.Store, group string, r store.FetchRequest) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.tryFetchReport(from, group, r)
	return deliveries, err
}

func (s *subject) tryFetchReport(from rheo.Store, group string, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	r.Stream = s.stream.Name()
	r.Group = group
	r.Consumer = cmp.Or(r.Consumer, "consumer")
	r.Max = cmp.Or(r.Max, 1)
	r.LeaseDuration = cmp.Or(r.LeaseDuration, leaseDuration)
	return from.Fetch(s.Context(), r)
}

// fetchOnce makes a single fetch, which may return fewer events than are due.
func (s *subject) fetchOnce(group string, r store.FetchRequest) []*rheo.Delivery {
	s.Helper()
	deliveries, _ := s.fetchReport(group, r)
	return deliveries
}

func (s *subject) fetchReport(group string, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport) {
	s.Helper()
	deliveries, report, err := s.tryFetchReport(s.store, group, r)
	s.noError(err)
	if len(deliveries) > max(1, r.Max) {
		s.Fatalf("a fetch of at most %d events returned %d", r.Max, len(deliveries))
	}
	return deliveries, report
}

// fetchEvents keeps fetching until it has n events or nothing more is due.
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

// fetchNext fails the test unless the next events fetched have exactly the given sequences. The stream must have a
// single partition.
func (s *subject) fetchNext(group string, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetchEvents(group, len(sequences))
	equalList(s, "sequences fetched", sequencesOf(deliveries), sequences)
	return deliveries
}

// fetchAll fetches every event that is due, and fails the test unless they have exactly the given sequences, in order.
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

// settlementsOf returns a copy of s for each delivery's lease.
func settlementsOf(s store.Settlement, deliveries ...*rheo.Delivery) []store.Settlement {
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = s
		settlements[i].Lease = d.Lease
	}
	return settlements
}

// settleAll settles the deliveries, which may belong to different groups, with the same outcome.
func (s *subject) settleAll(how store.Settlement, deliveries []*rheo.Delivery) {
	s.Helper()
	s.noError(s.trySettle(s.store, how, deliveries...))
}

// trySettle is like settleAll, but returns the errors instead of failing the test.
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

// rejectIfLast returns the outcome that a consumer sends. The cases use it, or call reject themselves, so that they pass
// whether or not the store enforces the group's MaxAttempts.
func rejectIfLast(outcome store.Outcome, attempt, maxAttempts int) store.Outcome {
	if outcome == store.Retry && attempt >= maxAttempts {
		return store.Reject
	}
	return outcome
}

func (s *subject) reject(reason string, deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Reject, Reason: reason}, deliveries)
}

func (s *subject) release(deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Release}, deliveries)
}

func (s *subject) settle(group string, settlements ...store.Settlement) []error {
	s.Helper()
	results, err := s.store.Settle(s.Context(), store.SettleRequest{Stream: s.stream.Name(), Group: group, Settlements: settlements})
	s.noError(err)
	equal(s, "number of results of a settle", len(results), len(settlements))
	return results
}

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

func (s *subject) expireLeases() { s.clock.Advance(leaseDuration + time.Second) }

// finishAll fetches and acknowledges events until nothing is due, and returns their IDs in delivery order.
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
