package lease

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// If a handler has called rheo.AckTx, its own transaction acknowledges the event. The settler, which sends outcomes to the store (settle.go), must
// then send none: the transaction may have rolled back, and an acknowledgement would finish an event whose effects are missing (TestAckTx).
// It only stops renewing the lease. A store that is a [store.TxFinisher] also gets a call, to tidy up after the transaction.

// finishAckedTx removes leases that were acknowledged in a transaction, and returns the others. If the transaction was rolled back and
// the handler ignored that, the lease expires.
func (s *settler) finishAckedTx(ctx context.Context, batch []Settlement) (others []Settlement) {
	if !slices.ContainsFunc(batch, isAckedInTx) { // the usual case allocates nothing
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

// isAckedInTx is false if the handler has returned an error after AckTx. Its transaction has probably rolled back, so the store needs the outcome.
func isAckedInTx(item Settlement) bool {
	return item.Decision.Outcome == store.Acknowledge && item.Lease.IsAckedTx()
}

// callFinishTx tells the store that the handlers have returned. Most stores need not know, because the transaction has ended the leases.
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
