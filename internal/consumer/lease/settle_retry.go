package lease

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// When the store can't accept settlements, a second goroutine, the retrier, resends them until they are stored, the
// lease is lost, or the shutdown's grace period ends. The leases are renewed in the meantime, so that an outage doesn't
// make handlers run twice (TestHandledOnceDespiteOutage).
//
// Partitions are retried separately, because one may fail alone, for example if it is locked (TestLockedPartition). The
// map retrier.failed has these invariants:
//
//   - While a partition is in the map, only the retrier settles its events. New settlements queue behind the failed
//     ones, which preserves their order.
//   - A partition stays in the map during its call, even if its list is empty.
//   - The retrier runs if and only if the map is not empty.

// retrier is the state of the retry goroutine. The map is guarded by settler.mu.
type retrier struct {
	failed  map[int][]Settlement // by partition: settlements to retry, and those queued behind them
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
		// The failed settlements go ahead of any that were queued during the call.
		s.retrier.failed[partition] = append(older, s.retrier.failed[partition]...)
	}
}

// settleFailed is the retrier goroutine. It retries with exponential backoff until no partition is left.
func (s *settler) settleFailed(ctx context.Context) {
	for round := 1; ; round++ {
		timing.WaitUnlessEnded(timing.StoreBackoff.Delay(round), ctx.Done())
		if s.retryEachPartition(ctx) {
			break
		}
	}
	if ctx.Err() == nil { // recordCall reports no success during retries, so tell Health that the outage is over
		s.Settles.Record(ctx, nil)
	}
}

// retryEachPartition makes one call per partition, and reports whether the map is now empty.
func (s *settler) retryEachPartition(ctx context.Context) (isEmpty bool) {
	for _, partition := range s.listFailed() {
		s.settleBatch(ctx, s.takeFailed(partition)) // requeues whatever fails again
		if s.forgetSettled(partition) {
			return true
		}
	}
	return false
}

// moveBehindFailed queues item behind its partition's failed settlements, if there are any. It requires settler.mu.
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

func (s *settler) listFailed() []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.retrier.failed))
}

// takeFailed dequeues a partition's next batch. The partition stays in the map until forgetSettled.
func (s *settler) takeFailed(partition int) []Settlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.retrier.failed[partition]
	n := min(len(all), store.MaxBatch)
	s.retrier.failed[partition] = all[n:]
	return all[:n:n]
}

// forgetSettled removes the partition if it has no settlements left, and reports whether the map is now empty.
func (s *settler) forgetSettled(partition int) (wasLast bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.retrier.failed[partition]) == 0 {
		delete(s.retrier.failed, partition)
	}
	return len(s.retrier.failed) == 0
}
