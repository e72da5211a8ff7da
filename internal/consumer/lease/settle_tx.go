package lease

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// If a handler called rheo.AckTx, its own transaction acknowledges the event. The settler must not send another
// acknowledgement, because the transaction may have rolled back, and the event would be finished without its effects
// (TestAckTx). It only stops renewing the lease, and lets a [store.TxFinisher] clean up.

// finishAckedTx removes leases that were acknowledged in a transaction, and returns the rest. If a handler ignored a
// rollback, its lease expires.
func (s *settler) finishAckedTx(ctx context.Context, batch []Settlement) (others []Settlement) {
	if !slices.ContainsFunc(batch, isAckedInTx) { // avoid allocating in the common case
		return batch
	}
	var acked []Settlement
	for _, item := range batch {
		if isAckedInTx(item) {
			acked = append(acked, item)
		} else {
			others = append(others, item)
		}
	}
	err := s.callFinishTx(ctx, acked)
	if mayRetry(ctx, err) {
		s.retryLater(ctx, acked)
	} else {
		s.removeAndReply(acked)
	}
	return others
}

// isAckedInTx is false if the handler returned an error after AckTx, because its transaction has probably rolled back
// and the store needs the outcome.
func isAckedInTx(item Settlement) bool {
	return item.Decision.Outcome == store.Acknowledge && item.Lease.IsAckedTx()
}

// callFinishTx tells the store that the handlers have returned. Most stores don't need this, because the transaction
// itself ends the leases.
func (s *settler) callFinishTx(ctx context.Context, acked []Settlement) error {
	if s.Finisher == nil {
		return nil
	}
	leases := make([]store.Lease, len(acked))
	for i := range acked {
		leases[i] = acked[i].Lease.Token
	}
	timed, end := s.Settles.WithTimeout(ctx, timing.MaxCallTime)
	err := s.Finisher.FinishTx(timed, s.Group.Stream, s.Group.Group, leases)
	end()
	s.recordCall(ctx, []error{err}, false)
	return err
}
