package ledger

// This file saves a round trip for groups that order or limit their events per key. A claim needs the keys of new
// events, which only the log has. With Keys.Late, the store checks the keys after the claim instead of reading them
// first:
//
//  1. The claim leases the new events 21..23 regardless of their keys, and returns a LateKeys.
//  2. The store reads the events for delivery, which tells it their keys.
//  3. It calls MayKeep for each event. If 22's key is in flight elsewhere, it releases 22 and delivers 21 and 23.
//
// MayKeep must decide exactly as the claim would have, so it continues with the claim's own keyCount. TestLateKeys
// checks this.

// LateKeys finds the new events that a claim with [Keys].Late should not have leased.
type LateKeys struct {
	lastChecked int64     // the claim itself checked the keys up to this sequence
	keys        *keyCount // the busy keys, including the events that MayKeep has seen
}

// MayKeep reports whether the claim may keep its lease on an event with this key. If not, release the event without
// handling it, so that it waits behind the key's other events. Call MayKeep for every leased event, in order.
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
