package ledger

// This file tells a claim whether the key of an event is free. A group may keep order per key, or limit how many events
// of a key are in flight. The ledger stores no keys, so the caller supplies them, and each claim counts anew. It first
// reports the events in flight, and then each other event, by ascending sequence:
//
//	the event                      method       with order per key           with a limit
//	is in flight in another fetch  addInFlight  blocks its key               counts towards the limit
//	is leased by this claim        addLeased    lets the next one follow it  counts towards the limit
//	is passed without a lease      addWaiting   blocks its key               does not count
//
// If a key is unknown, the claim must stop and never guess: a wrong guess breaks the order. TestOperationsAgainstModel checks the rules.

// TestFetchEndsBehindTooManyEvents in package delivery checks MaxBehind. storekit's Fetch.Missing duplicates the
// rule to choose which keys to read, and package waiting parks at most this many events in one step (maxParked).

// MaxBehind bounds the work of a claim with Keys, which stops and takes no new events once this many in the ledger
// are waiting for their key or for a retry. Events in waiting rows do not count.
const MaxBehind = 10_000

// Keys limits how many events with the same key are leased at the same time.
//
// If Limit is 0, the events of a key are leased in order: none is leased while another fetch has one of them, or while an earlier one waits
// for its next attempt. One fetch may lease several in a row. Its consumer handles them one after the other.
type Keys struct {
	// Of returns the hash of an event's key, or 0 if it has none. If known is false, the claim stops there.
	Of func(sequence int64) (key uint64, known bool)
	// Limit is how many events of a key may be leased at the same time, in any order.
	Limit int
	// Late is true if the caller learns the keys of new events only after the claim, for example because it reads
	// them together with the events. The claim then leases new events of any key, and Of is not called for them.
	// See [LateKeys].
	Late bool
	// Waits reports whether an event waits behind one that package waiting has moved from the ledger to rows of the store. It may be nil.
	Waits func(sequence int64, key uint64) bool
}

// noKey stands for events without a key. They never wait for each other.
const noKey = 0

// keyCount is what one claim knows of the keys so far.
type keyCount struct {
	keys      *Keys
	isInOrder bool

	// A key is free while it has fewer blockers than maxBlockers. The table above says which events are blockers.
	blockers    map[uint64]int
	maxBlockers int
	// taken has the keys of which this claim has leased or hidden (addHidden) an event. It stays empty unless isInOrder. The claim ends
	// the expired leases of these keys' later events, so that their former consumer cannot finish them out of order (claim_keys.go).
	taken map[uint64]bool

	waiting    int64 // how many events were passed without a lease, of all keys
	hasUnknown bool  // lookUp has failed
}

func newKeyCount(keys *Keys) *keyCount {
	return &keyCount{
		keys: keys, isInOrder: keys.Limit == 0,
		blockers: make(map[uint64]int), maxBlockers: max(keys.Limit, 1),
		taken: make(map[uint64]bool),
	}
}

// lookUp returns the key of an event. If that is unknown, canLookFurther is false from then on.
func (c *keyCount) lookUp(sequence int64) (key uint64, isKnown bool) {
	key, isKnown = c.keys.Of(sequence)
	if !isKnown {
		c.hasUnknown = true
	}
	return key, isKnown
}

// canLookFurther reports whether the claim may go on to the next event.
func (c *keyCount) canLookFurther() bool { return !c.hasUnknown && c.waiting < MaxBehind }

// isFree reports whether an event with this key may be leased.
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

// addInFlight counts all events that have a valid lease. It stops at an unknown key.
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

// addHidden counts a possible poison message that this claim has delayed, so that its process can fetch it alone.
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
