package delivery

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// A fetch that loses the race for a ledger tries again a few events later. If it read the log again then, it would keep
// the lock twice as long, or lose the next swap, too. So in a shared group, its first step reads the filter's matches
// and the keys of more events than it wants, and its later steps reuse them (TestFetchReadsTheLogOnce).
//
// Reused keys are older than the ledger, so a failover may have replaced their events. A log loses events only at its
// end. So the fetch checks that the newest of them is still the same, before anything depends on the keys:
//
//	the claim             the check
//	writes waiting rows   is a read before the write, because a row stays in the queue of its key for good
//	only leases events    is a part of the read of these events. If it fails, the fetch releases them
//
// TestReusedKeysAreCheckedAfterAFailover tries both.

// keptKeys has the keys that the earlier steps of a pass have read, by partition. Each pass begins without any.
type keptKeys map[int]*keyCache

// keyCheck is the check that a claim with reused keys has yet to pass.
type keyCheck struct {
	unchecked eventIdentity // the event that the log must still have; zero if no check is open
}

// countAhead returns how many new events the fetch looks at beyond those that it wants: what six other fetches may take
// meanwhile. It doubles with each pass, so that a slow process does not lose forever.
func (f *fetch) countAhead() int {
	const (
		least = 100
		most  = 1000
	)
	if !f.isShared() {
		return 0
	}
	return min(max(6*f.request.Max, least), most) << min(f.passes, 4)
}

// keepKeys remembers the keys of a claim for the later steps of the fetch.
func (f *fetch) keepKeys(c *claim) {
	if f.swapper != nil && !c.log.LateKeys && f.isShared() {
		f.keysRead[c.Partition] = c.keys.clone()
	}
}

// coversClaims reports whether the keys suffice for all claims.
func (k keptKeys) coversClaims(plan *storekit.Fetch, claims []claim) bool {
	for i := range claims {
		c := &claims[i]
		kept := k[c.Partition]
		if kept == nil || !kept.covers(plan, c.Ledger, c.log) {
			return false
		}
	}
	return true
}

// reuseFor returns the keys for a claim that they cover, and begins its check.
func (k keptKeys) reuseFor(c *claim) *keyCache {
	kept := k[c.Partition]
	c.unchecked = kept.newest
	return kept
}

// hasUncheckedKeys reports whether the claim relies on reused keys that have not passed their check.
func (c *claim) hasUncheckedKeys() bool { return c.unchecked.sequence > 0 }

func (c *claim) rangeToCheck() Range {
	return Range{c.Partition, c.unchecked.sequence, c.unchecked.sequence}
}

// checkKeys reads the event that shows whether the reused keys are right, unless that is known already. Wrong keys are
// no error: hasUncheckedKeys stays true.
func (c *claim) checkKeys(ctx context.Context, reader Reader) error {
	if !c.hasUncheckedKeys() {
		return nil
	}
	read, err := readKeys(ctx, reader, []Range{c.rangeToCheck()}, nil)
	if err == nil && read[0].newest == c.unchecked {
		c.endKeyCheck()
	}
	return err
}

// checkKeysWith is checkKeys for an event of the claim's partition that was read anyway.
func (c *claim) checkKeysWith(e *rheo.Event) {
	if c.unchecked.sequence == e.Sequence && c.unchecked == identityOf(e) {
		c.endKeyCheck()
	}
}

func (c *claim) endKeyCheck() { c.unchecked = eventIdentity{} }
