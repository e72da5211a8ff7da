package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// A ledger enforces order per key, or a cap on the leases of a key. But it sees neither keys nor parked events. So the
// ledger's claim needs two callbacks, which this file supplies:
//
//   - Keys.Of returns the hash of an event's key. For an event that this fetch has loaded from rows, the ID of its lane gives that hash.
//   - With order per key, Keys.Waits says whether an earlier event of the key is parked. If event 7 of "acme" is in a row, the new event
//     900 of "acme" must wait, although the ledger has nothing of that key.
//
// The callbacks cannot read from the store, so the heads that they need are read beforehand. If a head is unknown all the same, the event must
// wait: that costs another fetch, whereas a guess could break the order. TestWaitingRowsAgreeWithAModel in package delivery checks the order.

// claimOnLedger calls the ledger's own claim with these callbacks. Call it after the fetch has loaded its rows.
func (f *fetch) claimOnLedger(ctx context.Context, claim ledger.Claim) (ledger.Claimed, error) {
	if claim.Keys != nil { // the group has order per key, or a cap
		keys := f.withLoadedKeys(claim.Keys)
		if err := f.addWaits(ctx, keys, &claim); err != nil {
			return ledger.Claimed{}, err
		}
		claim.Keys = keys
	}
	claim.TakesTurns = false // this package divides the batch between retries and new events, so the ledger must not do it again
	return f.ledger.Claim(claim), nil
}

// withLoadedKeys returns a copy of keys that also knows the events that were loaded so far.
func (f *fetch) withLoadedKeys(keys *ledger.Keys) *ledger.Keys {
	loaded := rangesOf(f.loaded)
	extended := *keys
	extended.Of = func(sequence int64) (uint64, bool) {
		i := findFirstRange(loaded, sequence)
		isLoaded := i < len(loaded) && loaded[i].From <= sequence
		if isLoaded {
			return keyOf(f.loaded[i].Lane), true
		}
		return keys.Of(sequence)
	}
	return &extended
}

// addWaits makes keys aware of parked events, if the group has order per key. It reads the heads that the claim may ask about.
func (f *fetch) addWaits(ctx context.Context, keys *ledger.Keys, claim *ledger.Claim) error {
	if !f.summary.InOrder {
		return nil
	}
	keys.Waits = f.waitsBehindRow
	if f.hasRows() && !f.knowsAllLanes() {
		keys.Late = false // Late would lease new events before their keys are known, but the keys say which heads to read
		f.meetLanesOf(claim)
	}
	return f.readUnknownHeads(ctx)
}

// keyWaits has what the calls of Keys.Waits have found during a fetch.
type keyWaits struct {
	// hasEventBehindRow says that an event in the ledger waits for a parked event of its key. Blocked events are then parked even if they are few.
	hasEventBehindRow bool
}

// waitsBehindRow implements Keys.Waits. If an event waits, it notes that for the fetch, which then parks the event, too.
func (f *fetch) waitsBehindRow(sequence int64, key uint64) bool {
	if f.isKnownEmpty(laneOf(key)) { // the usual case, which needs no allocation (BenchmarkBesideParked in package memstore)
		return false
	}
	l := f.meetLane(laneOf(key)) // gets or adds the entry in f.lanes; never reads from the store
	hasEarlierRow := len(l.rows) > 0 && l.rows[0].From < sequence
	if l.knowsHead() && !hasEarlierRow {
		return false
	}
	f.waits.hasEventBehindRow = true
	return true
}

// meetLanesOf adds the lane of each event that the claim may lease to f.lanes. Then readUnknownHeads reads all their heads in one round trip.
func (f *fetch) meetLanesOf(claim *ledger.Claim) {
	for run := range f.ledger.All() { // a run is a range of unfinished events in the same state
		if !isInFlight(run, f.now) {
			f.meetLanesBetween(claim.Keys, run.From, run.To)
		}
	}
	firstNew := max(f.ledger.Cursor()+1, claim.First)
	if claim.Selection == nil { // the group has no filter
		f.meetLanesBetween(claim.Keys, firstNew, claim.High)
		return
	}
	for _, r := range claim.Selection.Ranges {
		f.meetLanesBetween(claim.Keys, max(r.From, firstNew), r.To)
	}
}

func (f *fetch) meetLanesBetween(keys *ledger.Keys, first, last int64) {
	for sequence := first; sequence <= last; sequence++ {
		key, isKnown := keys.Of(sequence)
		if !isKnown { // the claim stops here, too
			return
		}
		if laneOf(key) != laneWithoutKey { // such events never wait for each other
			f.meetLane(laneOf(key))
		}
	}
}
