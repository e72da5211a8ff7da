package delivery

import (
	"context"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A fetch that loses the race for a ledger retries a few events further on. Reading the log again at that point would
// double the time that it holds the lock, or make it lose the next compare-and-swap too. When processes share a group,
// the first try (step) therefore reads filter matches and keys for more events than it needs, and later steps reuse
// them (TestFetchReadsTheLogOnce).
//
// Reused keys are older than the ledger, so a failover may have replaced their events. A log loses events only at its
// end, so it is enough to check that the newest of those events is unchanged before anything depends on the keys:
//
//   - If the claim writes waiting rows, we check with a separate read before the write, because a row stays in its
//     key's queue permanently.
//   - If the claim only leases events, we check while reading those events, and release them if the check fails.
//
// TestReusedKeysAreCheckedAfterAFailover covers both cases.

// reusableKeys holds the keys that earlier steps have read, by partition. It is cleared before each pass.
type reusableKeys map[int]*keyCache

// A keyCheck is the validation that a claim's reused keys still have to pass.
type keyCheck struct {
	unchecked eventIdentity // the event that the log must still contain; zero if no check is pending
}

// countAhead returns how many extra new events the fetch examines: about as many as six other fetches might take in the
// meantime. The number doubles with each pass, so that a slow process doesn't lose the race forever.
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

func (f *fetch) saveKeysForReuse(c *claim) {
	if f.swapper != nil && !c.log.LateKeys && f.isShared() {
		f.keysRead[c.Partition] = c.keys.clone()
	}
}

func (k reusableKeys) coversClaims(plan *storeparts.Fetch, claims []claim) bool {
	for i := range claims {
		c := &claims[i]
		saved := k[c.Partition]
		if saved == nil || !saved.covers(plan, c.Ledger, c.log) {
			return false
		}
	}
	return true
}

// reuseFor returns the saved keys for a claim, and marks them as unchecked.
func (k reusableKeys) reuseFor(c *claim) *keyCache {
	saved := k[c.Partition]
	c.unchecked = saved.newest
	return saved
}

// hasUncheckedKeys reports whether the claim relies on reused keys that haven't been validated.
func (c *claim) hasUncheckedKeys() bool { return c.unchecked.sequence > 0 }

func (c *claim) rangeToCheck() Range {
	return Range{c.Partition, c.unchecked.sequence, c.unchecked.sequence}
}

// checkKeys validates the claim's reused keys, if necessary, by rereading their newest event. A mismatch isn't an
// error; it leaves hasUncheckedKeys true.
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

// checkKeysWith is like checkKeys, but uses an event from the claim's partition that we have already read.
func (c *claim) checkKeysWith(e *rheo.Event) {
	if c.unchecked.sequence == e.Sequence && c.unchecked == identityOf(e) {
		c.endKeyCheck()
	}
}

func (c *claim) endKeyCheck() { c.unchecked = eventIdentity{} }
