package lease

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// If the results are there, wait returns them although its context has ended: it may be the context of the lease, which ends with
// the settle.
func TestSettleCallPrefersResults(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		c := NewSettleCall(2)
		(&Settlement{Lease: &Lease{}, Caller: c, Index: 1, storeErr: errkind.ErrRefused}).returnResult()
		if _, err := c.Wait(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("with one of two results: %v", err)
		}
		(&Settlement{Lease: &Lease{}, Caller: c, Index: 0, callerErr: errkind.ErrStaleLease}).returnResult()
		results, err := c.Wait(ctx)
		if err != nil || !errors.Is(results[0], errkind.ErrStaleLease) || !errors.Is(results[1], errkind.ErrRefused) {
			t.Fatalf("%v, %v", results, err)
		}
	}
}

// settleCounter is a store that accepts and counts settlements, with an owner and a monitor that do nothing.
type settleCounter struct {
	silentOwner
	Store
	settled int
}

func (c *settleCounter) Settle(_ context.Context, r store.SettleRequest) ([]error, error) {
	c.settled += len(r.Settlements)
	return make([]error, len(r.Settlements)), nil
}

func (*settleCounter) SettleDelay(SettledBatch) time.Duration     { return 0 }
func (*settleCounter) BeforeSettle(context.Context, []Settlement) {}
func (*settleCounter) Settled(context.Context, *Settlement)       {}
func (*settleCounter) Record(context.Context, error) int          { return 0 }

func (*settleCounter) WithTimeout(ctx context.Context, _ time.Duration) (context.Context, func()) {
	return ctx, func() {}
}

// If a settlement and the stop arrive together, the settler may notice the stop first.
func TestStopSettlesWhatHasNotWokenTheSettler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := new(settleCounter)
		m := NewManager(&Config{Store: c, Owner: c, Settles: c})
		l := leaseAt(0, 1)
		m.Add(t.Context(), []*Lease{l}, nil)
		go m.settler.settleWaiting(t.Context()) // synctest waits for it
		synctest.Wait()
		m.settler.waiting = []Settlement{{Lease: l, Decision: Decision{Outcome: store.Acknowledge}}}
		close(m.settler.stop)
		synctest.Wait()
		if c.settled != 1 {
			t.Errorf("%d events were settled, want 1", c.settled)
		}
	})
}
