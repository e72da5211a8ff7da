package ledger

// This file saves a fetch one round trip if the group keeps order per key, or limits the events of a key that are in
// flight. A claim needs the keys of new events, and only the log has them. With Keys.Late, the store does not read them
// first:
//
//  1. The claim leases the new events 21..23, whatever their keys are, and returns a LateKeys.
//  2. The store reads the events to deliver them, and so learns their keys.
//  3. It asks MayKeep for each. If the key of 22 is in flight elsewhere, it releases 22, and delivers 21 and 23.
//
// MayKeep must decide as the claim would have with the keys, so it goes on with the claim's own keyCount. TestLateKeys checks that.

// LateKeys finds the new events that a claim with [Keys].Late should not have leased.
type LateKeys struct {
	lastChecked int64     // up to this sequence, the claim has checked the keys itself
	keys        *keyCount // which keys are busy after these events, and after those that MayKeep has seen
}

// MayKeep reports whether the claim may keep its lease of an event with this key. If not, release the event before anybody handles it: then it
// waits behind the others with its key. Call MayKeep for all events that the claim has leased, in order.
func (k *LateKeys) MayKeep(sequence int64, key uint64) bool {
	if sequence <= k.lastChecked {
		return true
	}
	if !k.keys.isFree(sequence, key) {
		k.keys.addWaiting(key)
		return false
	}
	k.keys.addLeased(key)
	return true
}
