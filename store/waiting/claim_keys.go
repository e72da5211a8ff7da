package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// The ledger enforces the order or limit per key, but it knows neither the keys nor the parked events. This file
// supplies the two callbacks that fill the gap:
//
//   - Keys.Of returns the hash of an event's key. For an event that was loaded from a row, the hash is its lane's ID.
//   - With order per key, Keys.Waits reports whether an earlier event with the same key is parked. If acme's event 7 is
//     in a row, its new event 900 has to wait, even though the ledger itself has no events for acme.
//
// The callbacks can't read from the store, so we read each relevant lane's head (first row) in advance. If a head is
// still unknown, the event waits. That costs another fetch, whereas guessing could break the order, which
// TestWaitingRowsAgreeWithAModel in package delivery checks.

// claimOnLedger runs the ledger's own claim with the callbacks described above. Call it after loading the rows.
func (f *fetch) claimOnLedger(ctx context.Context, claim ledger.Claim) (ledger.Claimed, error) {
	if claim.Keys != nil {
		keys := f.withLoadedKeys(claim.Keys)
		if err := f.addWaits(ctx, keys, &claim); err != nil {
			return ledger.Claimed{}, err
		}
		claim.Keys = keys
	}
	claim.TakesTurns = false // this package has already divided the batch between retries and new events
	claim.BesideRedrive = f.hasLargeRedrive
	return f.ledger.Claim(claim), nil
}

// withLoadedKeys returns a copy of keys that also knows the keys of the events loaded so far.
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

// addWaits sets keys.Waits if the group has order per key, and reads the first row of every lane that the claim may ask
// about.
func (f *fetch) addWaits(ctx context.Context, keys *ledger.Keys, claim *ledger.Claim) error {
	if !f.summary.InOrder {
		return nil
	}
	keys.Waits = f.waitsBehindRow
	if f.hasRows() && !f.knowsAllLanes() {
		keys.Late = false // we need the keys before the claim, to know which lanes to read
		f.trackLanesOf(claim)
	}
	return f.readUnknownHeads(ctx)
}

type keyWaits struct {
	// hasEventBehindRow is true if an event in the ledger is waiting for a parked event with the same key. In that case
	// the fetch parks blocked events even if there are only a few.
	hasEventBehindRow bool
}

// waitsBehindRow implements Keys.Waits. It also records when an event has to wait, so that the fetch parks that event
// too.
func (f *fetch) waitsBehindRow(sequence int64, key uint64) bool {
	if f.isKnownEmpty(laneOf(key)) { // avoids an allocation in the usual case; see memstore's BenchmarkBesideParked
		return false
	}
	l := f.trackLane(laneOf(key))
	hasEarlierRow := len(l.rows) > 0 && l.rows[0].From < sequence
	if l.knowsHead() && !hasEarlierRow {
		return false
	}
	f.waits.hasEventBehindRow = true
	return true
}

// trackLanesOf adds the lane of every event that the claim may lease to f.lanes, so that readUnknownHeads can read them
// all in one round trip.
func (f *fetch) trackLanesOf(claim *ledger.Claim) {
	// Of a large redrive, the claim examines only the first events, unless many of those are blocked. Any further ones
	// that it reaches then count as blocked too, and get parked.
	redrivenLeft := 2*int64(claim.Max) + ledger.FewDelayed
	for run := range f.ledger.All() {
		if f.isOfLargeRedrive(run) {
			run.To = min(run.To, run.From+redrivenLeft-1)
			redrivenLeft -= countEvents(run)
		}
		if !isInFlight(run, f.now) {
			f.trackLanesBetween(claim.Keys, run.From, run.To)
		}
	}
	firstNew := max(f.ledger.Cursor()+1, claim.First)
	if claim.Selection == nil { // the group has no filter
		f.trackLanesBetween(claim.Keys, firstNew, claim.High)
		return
	}
	for _, r := range claim.Selection.Ranges {
		f.trackLanesBetween(claim.Keys, max(r.From, firstNew), r.To)
	}
}

func (f *fetch) trackLanesBetween(keys *ledger.Keys, first, last int64) {
	for sequence := first; sequence <= last; sequence++ {
		key, isKnown := keys.Of(sequence)
		if !isKnown { // the claim also stops at the first unknown key
			return
		}
		if laneOf(key) != laneWithoutKey { // events without a key never wait for each other
			f.trackLane(laneOf(key))
		}
	}
}
