package rheo

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// A call to the store for each handled event would limit a consumer to one event for each round trip. So handlers only
// pass their decision to the settler, and go on. If a call takes 2 ms and 100 handlers return meanwhile, the next call
// settles these 100.
//
// The rest of the file is about calls that fail; settleBatch has the cases. No failure may lose an event. At worst its
// lease expires, and it is delivered again.

// settler settles leases in batches. It makes one call to the store at a time, and all leases that are decided meanwhile make up
// the next batch. Another goroutine tries again what could not be stored.
type settler struct {
	run     *run
	calls   storeCalls
	retries *retries

	mu      sync.Mutex
	waiting []queuedSettlement
	failed  map[int][]queuedSettlement // by partition: settlements to try again, and those that wait behind them
	again   sync.WaitGroup             // tries the failed ones again

	unsettled atomic.Int64 // how many leases were left to expire when the run has stopped
	wake      chan struct{}
	stop      chan struct{} // closed when no more leases will be submitted
}

// queuedSettlement is a lease that waits to be settled.
type queuedSettlement struct {
	lease    *heldLease
	decision decision
	after    int64 // see store.Settlement
	isSecond bool  // the store has refused the first settlement
	err      error // what the store has returned

	caller *settleCall // waits for the result; nil if nobody does
	index  int         // of the result
	result error       // what the caller gets, if it is not what the store returns
}

// returnResult gives the caller what the store has returned, and then ends the contexts of the lease: the caller may wait with one
// of them.
func (p *queuedSettlement) returnResult() {
	if p.caller != nil {
		p.caller.setResult(p.index, cmp.Or(p.result, p.err))
	}
	if isLost(p.err) {
		p.lease.endContexts(p.err)
	} else {
		p.lease.endContexts(errSettled)
	}
}

// settleCall collects the results of the leases that one caller settles.
type settleCall struct {
	results []error
	missing atomic.Int64
	done    chan struct{} // closed when no result is missing
}

func newSettleCall(leases int) *settleCall {
	c := &settleCall{results: make([]error, leases), done: make(chan struct{})}
	c.missing.Store(int64(leases))
	return c
}

func (c *settleCall) setResult(index int, err error) {
	c.results[index] = err
	if c.missing.Add(-1) == 0 {
		close(c.done)
	}
}

// wait returns the results, or the error of ctx if it ends before. If both are there, it returns the results: ctx may be the
// context of a lease, which ends when the lease is settled.
func (c *settleCall) wait(ctx context.Context) ([]error, error) {
	select {
	case <-c.done:
		return c.results, nil
	case <-ctx.Done():
	}
	select {
	case <-c.done:
		return c.results, nil
	default:
		return nil, ctx.Err()
	}
}

func newSettler(r *run) *settler {
	return &settler{
		run: r, calls: storeCalls{run: r, operation: "store.settle"}, retries: &retries{wakeups: r.wakeups}, failed: make(map[int][]queuedSettlement),
		wake: make(chan struct{}, 1), stop: make(chan struct{}),
	}
}

// settleBuffers has the emptied slices of earlier batches. To grow a new one for each batch would be a quarter of all that a consumer allocates.
var settleBuffers = sync.Pool{New: func() any { return new([]queuedSettlement) }}

func reuseBuffer(batch []queuedSettlement) {
	clear(batch)
	batch = batch[:0]
	settleBuffers.Put(&batch)
}

// submitBatch adds leases that the settler settles together.
func (s *settler) submitBatch(batch ...queuedSettlement) {
	if len(batch) == 0 {
		return
	}
	s.run.holds.recordResults(batch)
	s.run.limits.throttles.noteAsked(batch)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range batch {
		batch[i].after = batch[i].lease.settlesAfter()
		if !batch[i].decision.comesAgain() {
			batch[i].lease.isFinishing.Store(true)
		}
	}
	if s.waiting == nil {
		s.waiting = *settleBuffers.Get().(*[]queuedSettlement)
	}
	s.waiting = append(s.waiting, batch...)
	trySend(s.wake)
}

// releaseUnstarted gives back those of the leases that no handler has begun to work on.
func (s *settler) releaseUnstarted(leases []*heldLease) {
	var batch []queuedSettlement
	for _, l := range leases {
		if l.giveBack() {
			batch = append(batch, queuedSettlement{lease: l, decision: decision{outcome: store.Release}})
		}
	}
	s.submitBatch(batch...)
}

// settleWaiting settles until stop is closed and no lease waits. When ctx ends, it tries nothing again.
func (s *settler) settleWaiting(ctx context.Context) {
	defer s.run.report.leasesLeft(ctx, &s.unsettled)
	defer s.again.Wait()
	for stopped := false; ; {
		batch := s.takeWaiting()
		switch {
		case len(batch) > 0:
			wasInTx := batch[0].lease.ackedTx.Load()
			began := time.Now()
			s.settleBatch(ctx, batch)
			reuseBuffer(batch)
			s.run.pace.noteSettle(time.Since(began))
			s.restAfter(wasInTx)
			continue
		case stopped:
			return
		}
		select {
		case <-s.wake:
		case <-s.stop:
			stopped = true
		}
	}
}

func (s *settler) takeWaiting() []queuedSettlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.failed) > 0 {
		s.waiting = slices.DeleteFunc(s.waiting, s.waitBehindFailed)
	}
	batch := s.waiting
	if len(batch) <= store.MaxBatch {
		s.waiting = nil
		return batch
	}
	s.waiting = batch[store.MaxBatch:]
	return slices.Clip(batch[:store.MaxBatch])
}

// settleBatch settles leases. After an error, the rest depends on what the store has done:
//   - The lease was lost: another consumer has the event, so there is nothing to do.
//   - The store has refused and changed nothing: the event is given back, without counting the attempt.
//   - It is unknown, or the store is unreachable: it is tried again.
func (s *settler) settleBatch(ctx context.Context, batch []queuedSettlement) {
	batch = s.finishAckedTx(ctx, batch)
	if len(batch) == 0 {
		return
	}
	s.run.limits.saveThrottles(ctx, batch)
	keepOrder(batch)
	s.callStore(ctx, batch)
	var failed, refused []queuedSettlement
	done := batch[:0]
	for i := range batch {
		p := &batch[i]
		switch {
		case isTemporary(p.err) && ctx.Err() == nil:
			failed = append(failed, *p)
		case (isRefusal(p.err) || mustRelease(p.err)) && !p.isSecond:
			p.lease.failBatch()
			refused = append(refused, p.releaseInstead())
		default:
			done = append(done, *p)
		}
	}
	s.tryAgain(ctx, failed)
	s.finishLeases(ctx, done)
	if len(refused) > 0 {
		s.settleBatch(ctx, refused)
	}
}

// finishLeases removes leases whose result is final, and returns the results to those who wait for them.
func (s *settler) finishLeases(ctx context.Context, done []queuedSettlement) {
	leases := make([]*heldLease, len(done))
	var lost []*heldLease
	for i := range done {
		p := &done[i]
		leases[i] = p.lease
		switch {
		case p.err == nil:
			p.lease.isFinished.Store(!p.decision.comesAgain())
			s.recordSettled(ctx, p)
			continue
		case isLost(p.err):
			lost = append(lost, p.lease)
		case isTemporary(p.err):
			s.unsettled.Add(1)
		}
		p.lease.failBatch()
	}
	s.run.removeLeases(leases)
	for i := range done {
		done[i].returnResult()
	}
	if len(lost) > 0 {
		s.run.report.leasesLost(ctx, lost)
		trySend(s.run.renewer.now)
	}
}

// finishAckedTx removes leases that were acknowledged in a transaction, and returns the others. If the transaction was rolled back and
// the handler ignored that, the lease expires.
func (s *settler) finishAckedTx(ctx context.Context, batch []queuedSettlement) (others []queuedSettlement) {
	isAcked := func(p queuedSettlement) bool {
		return p.decision.outcome == store.Acknowledge && p.lease.ackedTx.Load()
	}
	if !slices.ContainsFunc(batch, isAcked) {
		return batch
	}
	var acked []queuedSettlement
	for _, p := range batch {
		if isAcked(p) {
			acked = append(acked, p)
		} else {
			others = append(others, p)
		}
	}
	if err := s.callFinishTx(ctx, acked); isTemporary(err) && ctx.Err() == nil {
		s.tryAgain(ctx, acked)
		return others
	}
	for i := range acked {
		s.run.removeLeases([]*heldLease{acked[i].lease})
		acked[i].returnResult()
	}
	return others
}

// callFinishTx tells the store that the handlers have returned. Most stores need not know, because the transaction has ended the leases.
func (s *settler) callFinishTx(ctx context.Context, acked []queuedSettlement) error {
	if _, ok := wrapped.As[store.TxFinisher](s.run.client.ownStore); !ok {
		return nil
	}
	leases := make([]store.Lease, len(acked))
	for i := range acked {
		leases[i] = acked[i].lease.lease
	}
	limited, end := s.calls.limitTime(ctx, maxCallTime)
	finisher, _ := wrapped.As[store.TxFinisher](s.run.client.store) // the observed store, if there is an observer
	err := finisher.FinishTx(limited, s.run.group.stream.name, s.run.group.name, leases)
	end()
	s.recordCall(ctx, []error{err}, false)
	return err
}

// releaseInstead returns what takes the place of a settlement that the store has refused.
func (p *queuedSettlement) releaseInstead() queuedSettlement {
	second := *p
	second.isSecond = true
	second.result = cmp.Or(p.result, p.err)
	second.decision = decision{outcome: store.Release, delay: p.decision.delay}
	return second
}

// keepOrder releases events that a handler has finished, if an event before them in their ordered batch has failed. All of them
// are handled again, in order. Events that an inbox has from an earlier delivery are never handled again.
func keepOrder(batch []queuedSettlement) {
	for i := range batch {
		p := &batch[i]
		if !p.decision.comesAgain() && p.lease.isBlocked() && !p.lease.isRepeated.Load() {
			p.decision = decision{outcome: store.Release}
			p.result = errBlocked
		}
	}
}

// callStore sets the result of each settlement.
func (s *settler) callStore(ctx context.Context, batch []queuedSettlement) {
	request := store.SettleRequest{
		Stream: s.run.group.stream.name, Group: s.run.group.name, Settlements: make([]store.Settlement, len(batch)),
	}
	for i := range batch {
		p := &batch[i]
		request.Settlements[i] = store.Settlement{
			Lease: p.lease.lease, Outcome: p.decision.outcome, Delay: p.decision.delay, Reason: p.lease.textToStore(&p.decision),
			InTx: p.lease.isInTx.Load(), After: p.after, Held: p.lease.isHeldBack.Load(), Continues: p.decision.continues,
		}
	}
	limited, end := s.calls.limitTime(ctx, maxCallTime)
	errs, err := s.run.client.store.Settle(limited, request)
	end()
	if err != nil {
		errs = slices.Repeat([]error{err}, len(batch))
	}
	s.recordCall(ctx, errs, batch[0].isSecond)
	for i, err := range errs {
		batch[i].setError(err)
	}
}

// setError sets the result. If the store no longer knows the lease, because an earlier settlement was stored after all, that is a
// success.
func (p *queuedSettlement) setError(err error) {
	l := p.lease
	switch {
	case mustRelease(err):
		p.err = err
	case isLost(err) && l.ackedTx.Load(): // the transaction was committed, although the handler returned an error
		p.err = nil
		p.decision = decision{outcome: store.Acknowledge}
	case isLost(err) && l.isAmbiguous.Load():
		p.err = nil
	default:
		p.err = err
		l.isAmbiguous.Store(l.isAmbiguous.Load() || reasonOf(err) == "ambiguous")
	}
}

// recordCall notes the result of a call for Health and for the log of outages. A release that follows a refused
// settlement does not count as a success, because the store has just failed.
func (s *settler) recordCall(ctx context.Context, errs []error, isSecond bool) {
	failed := slices.IndexFunc(errs, func(err error) bool { return err != nil && !isLost(err) })
	if failed >= 0 {
		s.run.health.set(settlingCall, errs[failed])
		s.calls.recordFailure(ctx, errs[failed])
		return
	}
	if !isSecond && !s.hasFailed() {
		s.run.health.set(settlingCall, nil)
		s.calls.recordSuccess(ctx)
	}
}

func (s *settler) recordSettled(ctx context.Context, p *queuedSettlement) {
	switch {
	case p.lease.isHeldBack.Load():
		s.retries.add(p.decision.delay + time.Second) // the store may round the time up
	case p.decision.comesAgain():
		s.retries.add(p.decision.delay)
	}
	s.run.report.eventSettled(ctx, &p.lease.event, &p.decision, s.run.config.Load().MaxAttempts)
}

// tryAgain remembers settlements that the store could not store. They are tried again until the store has them, the lease is lost, or
// ctx ends. The renewer keeps their leases meanwhile.
//
// Each partition is tried on its own, because only one of them may be locked. What is decided later for a partition waits behind its
// failed settlements, so that the order stays.
func (s *settler) tryAgain(ctx context.Context, failed []queuedSettlement) {
	if len(failed) == 0 {
		return
	}
	byPartition := make(map[int][]queuedSettlement)
	for _, p := range failed {
		byPartition[p.lease.event.Partition] = append(byPartition[p.lease.event.Partition], p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.failed) == 0 {
		s.again.Go(func() { s.settleFailed(ctx) })
	}
	for partition, first := range byPartition {
		s.failed[partition] = append(first, s.failed[partition]...)
	}
}

// settleFailed tries the failed settlements again, with short delays, until there are none.
func (s *settler) settleFailed(ctx context.Context) {
	for round := 1; ; round++ {
		waitUnlessEnded(storeBackoff.delay(round), ctx.Done())
		for _, partition := range s.listFailed() {
			s.settleBatch(ctx, s.takeFailed(partition))
			if !s.forgetSettled(partition) {
				continue
			}
			if ctx.Err() == nil {
				s.run.health.set(settlingCall, nil)
				s.calls.recordSuccess(ctx)
			}
			return
		}
	}
}

// waitBehindFailed reports whether a settlement must wait because its partition has failed ones. The caller holds the lock.
func (s *settler) waitBehindFailed(p queuedSettlement) bool {
	partition := p.lease.event.Partition
	failed, wait := s.failed[partition]
	if wait {
		s.failed[partition] = append(failed, p)
	}
	return wait
}

func (s *settler) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.failed) > 0
}

// listFailed returns the partitions with failed settlements.
func (s *settler) listFailed() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.failed))
}

// takeFailed returns settlements of a partition. The partition stays in the map until forgetSettled.
func (s *settler) takeFailed(partition int) []queuedSettlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.failed[partition]
	n := min(len(all), store.MaxBatch)
	s.failed[partition] = all[n:]
	return all[:n:n]
}

// forgetSettled removes the partition if none of its settlements is left, and reports whether it was the last.
func (s *settler) forgetSettled(partition int) (wasLast bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.failed[partition]) == 0 {
		delete(s.failed, partition)
	}
	return len(s.failed) == 0
}
