package storetest

import (
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// In these cases, a process stalls between AckTx and its commit for longer than its lease, and another process takes
// over the event. A store may refuse or accept the late commit, as long as exactly one transaction commits for the
// event.
func lateCommitCases() []testCase {
	return addNeed(transactions, []testCase{
		{name: "a late commit has one effect if its event waits for a retry", run: func(s *subject) { commitLate(s, store.Retry) }},
		{name: "a late commit has one effect if its event is redriven", run: func(s *subject) { commitLate(s, store.Reject) }},
		{name: "retention removes an event whose process died right after the commit", run: trimAfterLastCommit},
	})
}

// commitLate has the second process settle the event with the given outcome before the first one commits.
func commitLate(s *subject, outcome store.Outcome) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	held := s.fetchNext("g", 1)
	late := s.beginTx()
	s.noError(s.settleTx(late, store.Acknowledge, held...)[0])
	if s.takesOverDuringTx() {
		s.expireLeases()
		s.settleAll(store.Settlement{Outcome: outcome, Delay: time.Hour, Reason: "down"}, s.fetchNext("g", 1))
		s.fillPartition(0, 100)
		s.failAll(100)
		s.fillPartition(0, 1)
		s.ack(s.fetchNext("g", 102)...) // makes the store move the 100 retries to separate rows
	}
	effects := 0
	if late.Commit() == nil {
		effects++
	}
	s.groupInfo("g") // describing the group may trigger a store's cleanup
	s.repair("g", store.Redrive, nil)
	s.repair("g", store.RetryNow, nil)
	for _, d := range s.fetchEvents("g", 200) {
		if d.Sequence > 1 {
			s.ack(d)
		} else if s.commitAck(d) {
			effects++
		}
	}
	equal(s, "transactions that have committed", effects, 1)
	equal(s, "lag", s.groupLag("g"), 0)
}

// takesOverDuringTx reports whether a fetch can take over an event that an open transaction has acknowledged.
// Otherwise, the transaction keeps the lease locked.
func (s *subject) takesOverDuringTx() bool {
	locksLeases := slices.Contains(s.store.Capabilities().Mechanisms, storeparts.LockedLeases)
	return !locksLeases && hasInterface[store.TxFinisher](withoutCrowd(s.store))
}

// commitAck acknowledges an event in a transaction as a consumer would, and reports whether the transaction committed.
func (s *subject) commitAck(d *rheo.Delivery) bool {
	s.Helper()
	tx := s.beginTx()
	err := s.settleTx(tx, store.Acknowledge, d)[0]
	if errors.Is(err, rheo.ErrStaleLease) {
		s.noError(tx.Rollback())
		s.settle("g", store.Settlement{Lease: d.Lease, Outcome: store.Retry, InTx: true})
		return false
	}
	s.noError(errors.Join(err, tx.Commit()))
	return true
}

// A process that dies after its commit never calls FinishTx, and an idle group may not fetch again for a long time.
func trimAfterLastCommit(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	held := s.fetchNext("g", 1, 2, 3)
	s.ack(held[1:]...)
	s.trimAll(2)
	tx := s.beginTx()
	s.noError(s.settleTx(tx, store.Acknowledge, held[0])[0])
	s.noError(tx.Commit())
	equal(s, "lag", s.groupLag("g"), 0)
	s.trimAll(2)
	events, err := s.tryRead(s.store, 0, 0, 3)
	s.noError(err)
	equalList(s, "events that can be read", idsOf(events), []string{idAt(0, 3)})
}
