package lease

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// One store call per event would limit a consumer to one event per round trip. Handlers therefore pass their outcomes
// to a goroutine, the settler, which sends everything that arrived during one call as the next batch.
//
// This file has the settler's queue and loop; settle_batch.go makes the call, and settle_retry.go retries it. A
// partition's settlements must reach the store in the order of submission (TestFailedSettleKeepsOrder), and the settler
// must not exit until its queue is empty (TestStopWaitsForSettle).

// settler settles leases in batches. A second goroutine retries failed settlements, so two calls can be in progress,
// but never for the same partition.
type settler struct {
	*Config
	leases *Manager

	mu      sync.Mutex
	waiting []Settlement
	retrier retrier

	unsettled atomic.Int64 // leases left to expire at shutdown
	wake      chan struct{}
	stop      chan struct{} // closed when no more leases will be submitted
}

// settleBuffers recycles batch slices, which would otherwise account for a quarter of a consumer's allocations.
var settleBuffers = sync.Pool{New: func() any { return new([]Settlement) }}

func reuseBuffer(batch []Settlement) {
	clear(batch)
	batch = batch[:0]
	settleBuffers.Put(&batch)
}

// submitBatch queues the settlements contiguously. Any goroutine may call it.
func (s *settler) submitBatch(batch ...Settlement) {
	if len(batch) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range batch {
		markSubmitted(&batch[i])
	}
	if s.waiting == nil {
		s.waiting = *settleBuffers.Get().(*[]Settlement)
	}
	s.waiting = append(s.waiting, batch...)
	timing.TrySend(s.wake)
}

// settleWaiting runs until stop is closed and the queue is empty. Once ctx is cancelled, it stops retrying.
func (s *settler) settleWaiting(ctx context.Context) {
	defer s.retrier.running.Wait()
	for {
		s.emptyQueue(ctx)
		select {
		case <-s.wake:
		case <-s.stop:
			s.emptyQueue(ctx)
			return
		}
	}
}

func (s *settler) emptyQueue(ctx context.Context) {
	for batch := s.takeWaiting(); len(batch) > 0; batch = s.takeWaiting() {
		// Assume that a handler uses AckTx for all events or none. A wrong guess only affects how long we linger.
		settled := SettledBatch{Events: len(batch), WasInTx: batch[0].Lease.IsAckedTx()}
		s.settleBatch(ctx, batch)
		reuseBuffer(batch)
		s.linger(settled)
	}
}

// takeWaiting dequeues the next batch. Settlements for a partition that is being retried go to the retrier instead.
func (s *settler) takeWaiting() []Settlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.retrier.failed) > 0 {
		s.waiting = slices.DeleteFunc(s.waiting, s.retrier.moveBehindFailed)
	}
	batch := s.waiting
	if len(batch) <= store.MaxBatch {
		s.waiting = nil
		return batch
	}
	s.waiting = batch[store.MaxBatch:]
	return slices.Clip(batch[:store.MaxBatch]) // keep reuseBuffer from recycling the part that is still queued
}
