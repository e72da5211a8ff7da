package ledger

// This file tracks which keys are busy during a claim, for groups that order or limit their events per key. The ledger
// stores no keys, so the caller supplies them and each claim counts from scratch. The claim first reports the events in
// flight, and then every other event in sequence order:
//
//	the event                      method       with order per key           with a limit
//	is in flight in another fetch  addInFlight  blocks its key               counts towards the limit
//	is leased by this claim        addLeased    lets the next one follow it  counts towards the limit
//	is left waiting                addWaiting   blocks its key               does not count
//
// At an unknown key the claim must stop, because a wrong guess would break the order. TestOperationsAgainstModel checks
// these rules.

// TestFetchEndsBehindTooManyEvents in package delivery checks MaxBehind. storeparts's Fetch.Missing duplicates the
// rule to choose which keys to read, and package waiting parks at most this many events in one step (maxParked).

// MaxBehind bounds the work of a claim with Keys, which stops and takes no new events once this many in the ledger
// are waiting for their key or for a retry. Events in waiting rows do not count.
const MaxBehind = 10_000

// Keys limits how many events with the same key are leased at the same time.
//
// If Limit is 0, each key's events are leased in order: an event is never leased while another fetch has an event with
// its key, or while an earlier one is waiting for a retry. One fetch may lease several consecutive events with the same
// key, which its consumer then handles in order.
type Keys struct {
	// Of returns the hash of an event's key, or 0 if the event has no key. If known is false, the claim stops there.
	Of func(sequence int64) (key uint64, known bool)
	// Limit is how many events of a key may be leased at the same time, in any order.
	Limit int
	// Late is true if the caller learns the keys of new events only after the claim, for example because it reads
	// them together with the events. The claim then leases new events of any key, and Of is not called for them.
	// See [LateKeys].
	Late bool
	// Waits reports whether an event is waiting behind an event that package waiting has parked outside the ledger. It
	// may be nil.
	Waits func(sequence int64, key uint64) bool
}

// noKey is the hash for events without a key, which never wait for each other.
const noKey = 0

// A keyCount tracks which keys are busy during one claim.
type keyCount struct {
	keys      *Keys
	isInOrder bool

	// A key is free while it has fewer than maxBlockers blockers. The table above shows which events count.
	blockers    map[uint64]int
	maxBlockers int
	// With order per key, taken holds the keys for which this claim has leased an event or reserved a possible poison
	// message. The claim must end the expired leases on these keys' later events; see claim_keys.go.
	taken map[uint64]bool

	waiting    int64 // the number of events left waiting, across all keys
	hasUnknown bool  // whether lookUp has met an unknown key
}

func newKeyCount(keys *Keys) *keyCount {
	return &keyCount{
		keys: keys, isInOrder: keys.Limit == 0,
		blockers: make(map[uint64]int), maxBlockers: max(keys.Limit, 1),
		taken: make(map[uint64]bool),
	}
}

// lookUp returns an event's key. Once a key is unknown, canContinue returns false.
func (c *keyCount) lookUp(sequence int64) (key uint64, isKnown bool) {
	key, isKnown = c.keys.Of(sequence)
	if !isKnown {
		c.hasUnknown = true
	}
	return key, isKnown
}

func (c *keyCount) canContinue() bool { return !c.hasUnknown && c.waiting < MaxBehind }

func (c *keyCount) isFree(sequence int64, key uint64) bool {
	if key == noKey {
		return true
	}
	if c.blockers[key] >= c.maxBlockers {
		return false
	}
	waitsOutside := c.keys.Waits != nil && c.keys.Waits(sequence, key)
	return !waitsOutside
}

// addInFlight counts every event that has a valid lease, stopping at the first unknown key.
func (c *keyCount) addInFlight(runs *runList, now int64) (areAllKnown bool) {
	for run := range runs.all() {
		if !run.inFlight(now) {
			continue
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, isKnown := c.lookUp(sequence)
			if !isKnown {
				return false
			}
			c.blockers[key]++
		}
	}
	return true
}

func (c *keyCount) addLeased(key uint64) {
	if c.isInOrder {
		c.markTaken(key)
	} else {
		c.blockers[key]++
	}
}

func (c *keyCount) addWaiting(key uint64) {
	c.waiting++
	if c.isInOrder {
		c.blockers[key]++
	}
}

// addHidden counts a possible poison message that this claim has delayed so that the process can fetch it alone.
func (c *keyCount) addHidden(key uint64) {
	c.addWaiting(key)
	if c.isInOrder {
		c.markTaken(key)
	}
}

func (c *keyCount) markTaken(key uint64) {
	if key != noKey {
		c.taken[key] = true
	}
}
