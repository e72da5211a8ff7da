package lease

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// If the store cannot take the outcomes of handled events, a second goroutine of the settler (settle.go), the retrier, sends them again. It goes on
// until the store has them, the lease is lost, or the shutdown can wait no longer. The leases are renewed meanwhile, so an outage repeats no
// handler (TestHandledOnceDespiteOutage).
//
// Each partition is retried on its own, because the store may fail for one alone, for example if it is locked (TestLockedPartition). A change must
// keep these rules of the map retrier.failed:
//   - While a partition is in the map, only the retrier settles for it. New settlements queue behind the failed ones, so their order stays.
//   - So a partition stays in the map during its call, even with an empty list.
//   - The retrier runs exactly while the map is not empty.

// retrier has the state of that goroutine. The settler's lock guards the map.
type retrier struct {
	failed  map[int][]Settlement // by partition: settlements to try again, and those that wait behind them
	running sync.WaitGroup
}

// retryLater passes settlements to the retrier, and starts it if necessary.
func (s *settler) retryLater(ctx context.Context, failed []Settlement) {
	if len(failed) == 0 {
		return
	}
	byPartition := make(map[int][]Settlement)
	for _, item := range failed {
		byPartition[item.Lease.Event.Partition] = append(byPartition[item.Lease.Event.Partition], item)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.retrier.failed) == 0 {
		s.retrier.running.Go(func() { s.settleFailed(ctx) })
	}
	for partition, older := range byPartition {
		s.retrier.failed[partition] = append(older, s.retrier.failed[partition]...) // before the ones that have queued up during the call
	}
}

// settleFailed is the retrier. It tries with exponential backoff, until no partition is left.
func (s *settler) settleFailed(ctx context.Context) {
	for round := 1; ; round++ {
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(round), ctx.Done())
		if s.retryEachPartition(ctx) {
			break
		}
	}
	if ctx.Err() == nil { // tells Health that the outage is over; recordCall reports no success while a partition has failed settlements
		s.Settles.Record(ctx, nil)
	}
}

// retryEachPartition makes one call for each partition, and reports whether the map has become empty.
func (s *settler) retryEachPartition(ctx context.Context) (isEmpty bool) {
	for _, partition := range s.listFailed() {
		s.settleBatch(ctx, s.takeFailed(partition)) // calls retryLater with what fails again
		if s.forgetSettled(partition) {
			return true
		}
	}
	return false
}

// moveBehindFailed adds a settlement to the failed ones of its partition, if it has any. The caller holds the lock.
func (r *retrier) moveBehindFailed(item Settlement) (isMoved bool) {
	partition := item.Lease.Event.Partition
	failed, hasFailed := r.failed[partition]
	if hasFailed {
		r.failed[partition] = append(failed, item)
	}
	return hasFailed
}

func (s *settler) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.retrier.failed) > 0
}

// listFailed returns the partitions with failed settlements.
func (s *settler) listFailed() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.retrier.failed))
}

// takeFailed returns settlements of a partition. The partition stays in the map until forgetSettled.
func (s *settler) takeFailed(partition int) []Settlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.retrier.failed[partition]
	n := min(len(all), store.MaxBatch)
	s.retrier.failed[partition] = all[n:]
	return all[:n:n]
}

// forgetSettled removes the partition if none of its settlements is left, and reports whether it was the last.
func (s *settler) forgetSettled(partition int) (wasLast bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.retrier.failed[partition]) == 0 {
		delete(s.retrier.failed, partition)
	}
	return len(s.retrier.failed) == 0
}
