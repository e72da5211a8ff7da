package lease

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A call for each handled event would limit a consumer to one event for each round trip. So handlers only pass their
// decision to the settler, a goroutine, and go on. If a call takes 2 ms and 100 handlers return meanwhile, the next
// call settles these 100.
//
// This file has the settler's queue and loop. settle_batch.go makes the call, and settle_retry.go repeats calls that failed. A change must keep two
// things: the settlements of a partition reach the store in the order of their submission (TestFailedSettleKeepsOrder), and the settler ends only
// when its queue is empty (TestStopWaitsForSettle).

// settler settles leases in batches. All leases that are decided during one call to the store make up the next batch.
//
// A second goroutine retries what could not be stored, so two calls can be under way. They never share a partition: while a partition has failed
// settlements, its new ones wait behind these.
type settler struct {
	*Config
	leases *Manager

	mu      sync.Mutex
	waiting []Settlement
	retrier retrier

	unsettled atomic.Int64 // how many leases were left to expire at shutdown
	wake      chan struct{}
	stop      chan struct{} // closed when no more leases will be submitted
}

// settleBuffers has the emptied slices of earlier batches. To grow a new one for each batch would be a quarter of all that a consumer allocates.
var settleBuffers = sync.Pool{New: func() any { return new([]Settlement) }}

func reuseBuffer(batch []Settlement) {
	clear(batch)
	batch = batch[:0]
	settleBuffers.Put(&batch)
}

// submitBatch adds settlements to the queue, with no others between them. Any goroutine may call it.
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

// settleWaiting settles until stop is closed and no lease waits. Once ctx is cancelled, it retries nothing.
func (s *settler) settleWaiting(ctx context.Context) {
	defer s.retrier.running.Wait()
	for {
		s.emptyQueue(ctx)
		select {
		case <-s.wake:
		case <-s.stop:
			s.emptyQueue(ctx) // of what was submitted just before
			return
		}
	}
}

// emptyQueue settles one batch after the other, until none waits.
func (s *settler) emptyQueue(ctx context.Context) {
	for batch := s.takeWaiting(); len(batch) > 0; batch = s.takeWaiting() {
		// AckTx acknowledges in the handler's own transaction. A handler uses it for all events or for none, and a wrong guess only changes the wait below.
		settled := SettledBatch{Events: len(batch), WasInTx: batch[0].Lease.IsAckedTx()}
		s.settleBatch(ctx, batch)
		reuseBuffer(batch)
		s.linger(settled) // may wait, so that the next batch can grow
	}
}

// takeWaiting removes the next batch from the queue. Settlements whose partition has failed ones move behind those.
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
	return slices.Clip(batch[:store.MaxBatch]) // reuseBuffer must not return the part that still waits
}
