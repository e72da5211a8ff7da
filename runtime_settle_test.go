package rheo

import (
	"context"
	"errors"
	"testing"
)

// If the results are there, wait returns them although its context has ended: it may be the context of the lease, which ends with
// the settle.
func TestSettleCallPrefersResults(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		c := newSettleCall(2)
		(&queuedSettlement{lease: &heldLease{}, caller: c, index: 1, err: ErrRefused}).returnResult()
		if _, err := c.wait(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("with one of two results: %v", err)
		}
		(&queuedSettlement{lease: &heldLease{}, caller: c, index: 0, result: ErrStaleLease}).returnResult()
		results, err := c.wait(ctx)
		if err != nil || !errors.Is(results[0], ErrStaleLease) || !errors.Is(results[1], ErrRefused) {
			t.Fatalf("%v, %v", results, err)
		}
	}
}
