package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

var stopper = ability{"the repair action GiveUpInFlight", func(s *subject) bool { return s.store.Capabilities().StopsHandlers }}

// These cases cover events that an operator gives up while they are in flight; see [store.GiveUpInFlight].
func giveUpCases() []testCase {
	cases := []testCase{
		{name: "only the selected events are given up", run: giveUpOneOfBatch},
		{name: "events that wait are given up, too", run: giveUpWaitingAndLeased},
		{name: "an event whose lease has expired is a dead letter at once", run: giveUpExpired},
		{name: "the other leases of an expired batch stay valid", run: giveUpInExpiredBatch},
		{name: "an event that is given up need not wait for the one before it", run: giveUpIgnoresAfter},
		{name: "the next event is not finished with a refused acknowledgement", run: followerWaitsForGivenUp},
		{name: "one repair gives up a retry, an expired lease and a valid lease", run: giveUpEachState},
		{name: "it stays given up while other processes take and finish events", run: giveUpAmongProcesses},
		{name: "Wait reports an event that is given up", run: waitForGivenUp},
		{name: "a redrive delivers it like any other", run: redriveGivenUp},
		{name: "it stays given up over a restart", needs: []ability{durable}, run: givenUpOutlastsRestart},
	}
	for _, outcome := range []store.Outcome{store.Retry, store.Reject, store.Release} {
		cases = append(cases, testCase{
			name: fmt.Sprintf("the outcome %s makes the dead letter", outcome),
			run:  func(s *subject) { settleGivenUp(s, outcome) },
		})
	}
	for _, ordering := range []rheo.Ordering{rheo.OrderingKey, rheo.OrderingPartition} {
		cases = append(cases, testCase{
			name: fmt.Sprintf("the next event waits until the lease ends, with ordering %s", ordering),
			run:  func(s *subject) { nextWaitsForGivenUp(s, ordering) },
		})
	}
	return addNeed(stopper, cases)
}

func giveUpTxCases() []testCase {
	return addNeed(transactions, addNeed(stopper, []testCase{
		{name: "a transaction cannot acknowledge an event that was given up", run: ackTxOfGivenUp},
		{name: "an event is given up or its transaction commits, never both", run: func(s *subject) { giveUpAfterAckTx(s, false) }},
		{name: "an expired event is given up or its transaction commits, never both", run: func(s *subject) { giveUpAfterAckTx(s, true) }},
		{name: "an event is given up if its transaction rolls back", run: giveUpBeforeRollback},
		{name: "a transaction that has begun cannot acknowledge an event that is given up", run: giveUpBeforeAckTx},
	}))
}

func (s *subject) giveUpInFlight(deliveries ...*rheo.Delivery) int {
	s.Helper()
	events := make([]rheo.PendingEvent, len(deliveries))
	for i, d := range deliveries {
		events[i].Event = d.Event
	}
	n, err := s.stream.Group("g").GiveUpInFlight(s.Context(), events...)
	s.noError(err)
	return n
}

func (s *subject) checkGivenUp(what string, err error) {
	s.Helper()
	s.checkError(what, err, rheo.ErrStaleLease)
	equal(s, what+" says that the event was given up", errors.Is(err, store.ErrGivenUp), true)
}

func giveUpOneOfBatch(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	other := s.fetchNext("other", 1, 2, 3)
	equal(s, "events given up", s.giveUpInFlight(d[1]), 1)
	equal(s, "events given up the second time", s.giveUpInFlight(d[1]), 0)
	pending := s.pendingEvents("g")
	equalList(s, "given up", []bool{pending[0].GivenUp, pending[1].GivenUp, pending[2].GivenUp}, []bool{false, true, false})
	equal(s, "its consumer", pending[1].Consumer, pending[0].Consumer)
	equal(s, "its lease ends with the others", pending[1].Until.Sub(pending[0].Until).Abs() < time.Second, true)

	results := s.settle("g", settlementsAs(store.Acknowledge, d...)...)
	s.noError(errors.Join(results[0], results[2]))
	s.checkGivenUp("an acknowledgement", results[1])
	results = s.renew("g", leaseDuration, d...)
	s.checkGivenUp("a renewal", results[1])
	equal(s, "a finished event counts as given up", errors.Is(results[2], store.ErrGivenUp), false)
	s.checkDeadLetters("g")
	s.release(d[1])
	s.checkDeadLetters("g", 2)
	s.ack(other...)
}

func settleGivenUp(s *subject, outcome store.Outcome) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)
	s.giveUpInFlight(d...)
	s.settleAll(store.Settlement{Outcome: outcome, Reason: "context canceled"}, d)
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "reason", letter.Reason, ledger.ReasonGivenUp)
	equal(s, "attempts", letter.Attempts, 1)
	s.checkError("a second settlement", s.trySettle(s.store, store.Settlement{Outcome: outcome}, d...), rheo.ErrStaleLease)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func giveUpWaitingAndLeased(s *subject) {
	s.createStream(1, "g")
	const failing = 300 // enough that a store may switch to its structure for many waiting events
	s.fillPartition(0, failing)
	s.retry("down", time.Hour, s.fetchEvents("g", failing)...)
	s.fillPartition(0, 2)
	d := s.fetchNext("g", failing+1)
	equal(s, "events given up", s.repair("g", store.GiveUpInFlight, nil), failing+1)
	equal(s, "dead letters", len(s.deadLetters("g")), failing)
	s.release(d...)
	s.ack(s.fetchAll("g", failing+2)...)
	equal(s, "dead letters in the end", len(s.deadLetters("g")), failing+1)
	equal(s, "lag", s.groupLag("g"), 0)
}

func giveUpExpired(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.giveUpInFlight(d[2])
	s.expireLeases()
	equal(s, "events given up", s.giveUpInFlight(d...), 3)
	equal(s, "reason", s.checkDeadLetters("g", 1, 2, 3)[0].Reason, ledger.ReasonGivenUp)
	s.checkError("a late acknowledgement", s.tryAck(s.store, d[:2]...), rheo.ErrStaleLease)
	s.fetchAll("g")
}

func giveUpIgnoresAfter(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.giveUpInFlight(d[1])
	s.noError(errors.Join(s.settle("g",
		store.Settlement{Lease: d[1].Lease, Outcome: store.Reject, After: 1},
		store.Settlement{Lease: d[2].Lease, Outcome: store.Acknowledge, After: 2},
	)...))
	s.checkDeadLetters("g", 2)
}

func nextWaitsForGivenUp(s *subject, ordering rheo.Ordering) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
	s.appendEvents(rheo.Event{Key: "acme"})
	d := s.fetchNext("g", 1)
	s.appendEvents(rheo.Event{Key: "acme"})
	s.giveUpInFlight(d...)
	for range 3 {
		s.clock.Advance(leaseDuration / 2)
		s.fetchAll("g")
		s.checkGivenUp("a renewal", s.renew("g", leaseDuration, d...)[0])
	}
	s.checkDeadLetters("g")

	s.expireLeases()
	next, report := s.fetchReport("g", store.FetchRequest{Max: 10})
	equal(s, "dead letters in the report", len(report.Dead), 1)
	equal(s, "reason in the report", report.Dead[0].Reason, ledger.ReasonGivenUp)
	equal(s, "reason", s.checkDeadLetters("g", 1)[0].Reason, ledger.ReasonGivenUp)
	equalList(s, "events after the lease", sequencesOf(append(next, s.fetchEvents("g", 10)...)), []int64{2})
}

// The consumer's store may have cached the group's state from before the event was given up, and may merge its own
// change with the leases that other processes have acquired since.
func giveUpAmongProcesses(s *subject) {
	s.createStream(1, "g")
	other := s.store
	if s.config.Join != nil {
		other = s.joinStore()
	}
	fetchOther := func() []*rheo.Delivery {
		deliveries, _, err := s.tryFetchReport(other, "g", store.FetchRequest{Consumer: "other"})
		s.noError(err)
		equal(s, "events of the other process", len(deliveries), 1)
		return deliveries
	}
	operator := rheo.New(other, nil).Stream(s.stream.Name()).Group("g")
	var dead []int64
	for round := range 4 {
		s.fillPartition(0, 3)
		own := s.fetchOnce("g", store.FetchRequest{})
		before := fetchOther()
		_, err := operator.GiveUpInFlight(s.Context(), rheo.PendingEvent{Event: own[0].Event})
		s.noError(err)
		after := fetchOther()
		if round%2 == 0 {
			s.checkGivenUp("a renewal", s.renew("g", leaseDuration, own...)[0])
		} else {
			s.checkGivenUp("an acknowledgement", s.tryAck(s.store, own...))
		}
		s.noError(s.tryAck(other, before...))
		s.release(own...)
		s.noError(s.tryAck(other, after...))
		dead = append(dead, own[0].Sequence)
	}
	s.checkDeadLetters("g", dead...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func waitForGivenUp(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)
	s.giveUpInFlight(d...)
	s.checkWaits(forEvents(d[0].Event), "was given up, and becomes a dead letter when its handler has stopped")
	s.release(d...)
	s.checkError("a wait for it", s.tryWait(d[0].Event), rheo.ErrDeadLetter)
}

func redriveGivenUp(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	old := s.fetchNext("g", 1)
	s.giveUpInFlight(old...)
	s.release(old...)
	s.repair("g", store.Redrive, nil)
	s.fetchNext("g", 1)
	s.checkError("the old lease", s.trySettle(s.store, store.Settlement{Outcome: store.Release}, old...), rheo.ErrStaleLease)
	s.expireLeases()
	s.ack(s.fetchNext("g", 1)...)
	s.checkDeadLetters("g")
}

func givenUpOutlastsRestart(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.giveUpInFlight(s.fetchNext("g", 1, 2)[0])
	s.reopenStore()
	s.expireLeases()
	s.ack(s.fetchAll("g", 2)...)
	equal(s, "reason", s.checkDeadLetters("g", 1)[0].Reason, ledger.ReasonGivenUp)
}

func ackTxOfGivenUp(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1, 2)
	s.giveUpInFlight(d[0])
	equal(s, "the transaction of the event has committed", s.commitAck(d[0]), false)
	equal(s, "the transaction of its neighbour has committed", s.commitAck(d[1]), true)
	s.checkDeadLetters("g", 1)
	equal(s, "lag", s.groupLag("g"), 0)
}

// beginGiveUp starts giving up an event while a transaction is open. Because the store may block until the transaction
// ends, beginGiveUp waits only briefly for the call. Either order is correct, so the machine's speed only decides which
// order gets tested.
func (s *subject) beginGiveUp(d *rheo.Delivery) (await func() (isGivenUp bool)) {
	const patience = 100 * time.Millisecond
	var count int
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		count, err = s.stream.Group("g").GiveUpInFlight(s.Context(), rheo.PendingEvent{Event: d.Event})
	}()
	s.Cleanup(func() { <-done })
	select {
	case <-done:
	case <-time.After(patience):
	}
	return func() bool {
		s.Helper()
		<-done
		s.noError(err)
		return count > 0
	}
}

// checkOneOutcome releases the lease as a consumer would, and checks that the event was either committed or given up,
// but not both.
func (s *subject) checkOneOutcome(d *rheo.Delivery, hasCommitted, isGivenUp bool) {
	s.Helper()
	equal(s, "the event counts as given up", isGivenUp, !hasCommitted)
	s.settle("g", store.Settlement{Lease: d.Lease, Outcome: store.Release, InTx: true})
	equal(s, "the event is a dead letter", len(s.deadLetters("g")) == 1, isGivenUp)
}

// A store may either refuse the commit or make GiveUpInFlight wait for it.
func giveUpAfterAckTx(s *subject, isExpired bool) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)[0]
	tx := s.beginTx()
	s.noError(s.settleTx(tx, store.Acknowledge, d)[0])
	if isExpired {
		s.expireLeases()
	}
	await := s.beginGiveUp(d)
	hasCommitted := tx.Commit() == nil
	isGivenUp := await()
	equal(s, "events given up the second time", s.giveUpInFlight(d), 0)
	s.checkOneOutcome(d, hasCommitted, isGivenUp)
	equal(s, "lag", s.groupLag("g"), 0)
}

func giveUpBeforeRollback(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)[0]
	tx := s.beginTx()
	s.noError(s.settleTx(tx, store.Acknowledge, d)[0])
	await := s.beginGiveUp(d)
	s.noError(tx.Rollback())
	s.checkOneOutcome(d, false, await())
}

// Like a long-running handler's transaction, this one starts before the event is given up, so its snapshot still shows
// the lease.
func giveUpBeforeAckTx(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)[0]
	tx := s.beginTx()
	s.appendTx(tx, "effect")
	await := s.beginGiveUp(d)
	results, err := s.trySettleTx(tx, store.Acknowledge, d)
	if errors.Is(err, rheo.ErrUnavailable) {
		// A store without row locks reports a conflict while the give-up is under way. The transaction is then retried.
		s.noError(tx.Rollback())
		equal(s, "the event is given up after the conflict", await(), true)
		tx = s.beginTx()
		results, err = s.trySettleTx(tx, store.Acknowledge, d)
	}
	s.noError(err)
	equal(s, "number of results", len(results), 1)
	hasCommitted := false
	if results[0] == nil {
		hasCommitted = tx.Commit() == nil
	} else {
		s.checkError("the acknowledgement", results[0], rheo.ErrStaleLease)
		s.noError(tx.Rollback())
	}
	s.checkOneOutcome(d, hasCommitted, await())
}
