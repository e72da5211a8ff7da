package lease

import (
	"context"
	"errors"
	"testing"

	"github.com/rheo-go/rheo/internal/errkind"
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
