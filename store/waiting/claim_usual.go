package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the usual fetch of a group in which many events wait.
//
// Two kinds of events wait. A delayed event waits for a time, such as a retry. A blocked event waits for another event
// of its key. This file decides when each kind is parked, and claimFromLogAndLanes has the steps of the fetch. The
// function Claim chooses other fetches for special cases, such as an ordered partition or a group with rate limits.
//
// These decisions only say where events wait, never whether they may be leased. So a bound of this file changes only
// the cost and the fairness of a fetch, as long as it stays below ledger.MaxBehind. The tests that are named beside the
// bounds count that cost.

// Up to fewBlocked events may wait behind their keys in a ledger before they are parked, or fewBlockedWithRows if the
// ledger has rows already. A busy group always has some that wait for a moment, and to park those would only cost writes.
// TestBusyKeysWriteNoRows and TestBusyKeysBesideRowsLeaveASmallLedger in package delivery need them.
const (
	fewBlocked         = 1000
	fewBlockedWithRows = 16
)

// The more leases a ledger has, the more events wait for a moment, and the less it would shrink without them. So two
// may wait for each leased run, up to this number (TestManyLeasesWriteNoRows in package delivery).
const maxBlockedBesideLeases = 4000

// minBacklog is the number of blocked events from which a key has a backlog, rather than waiting for a moment.
const minBacklog = 16

// areBacklogs reports whether the blocked events are many, and belong to few keys. In the ledger they would always come
// before new events and starve all other keys, whereas lanes leave half of each fetch to the log.
func areBacklogs(runs []ledger.Run, count int64, keys *ledger.Keys) bool {
	if count <= ledger.FewDelayed {
		return false
	}
	distinct := make(map[uint64]bool)
	for _, run := range runs {
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, _ := keys.Of(sequence) // the claim has looked it up
			distinct[key] = true
			if int64(len(distinct))*minBacklog > count {
				return false
			}
		}
	}
	return true
}

func countLeasedRuns(l *ledger.Ledger) (runs int64) {
	for run := range l.All() {
		if run.State == ledger.Leased {
			runs++
		}
	}
	return runs
}

// claimFromLogAndLanes leases new events and parked ones.
func (f *fetch) claimFromLogAndLanes(ctx context.Context, claim ledger.Claim) (ledger.Claimed, *Write, error) {
	if claim.Alone {
		return f.claimSuspect(ctx, claim)
	}
	// Park before the lanes are served, so that the ledger's delayed events queue up with those in rows, and do not overtake them.
	parkedDelayed, err := f.parkDelayed(ctx, claim.Keys)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	lanes, places, err := f.findDueLanes(ctx, claim) // places is how many events the lanes may give together
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	cursorBefore := f.ledger.Cursor()
	claimed, err := f.serveLanes(ctx, claim, lanes, places, unlimitedRoom) // also makes the claim, which includes new events
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	// Park the blocked events last, because only the claim has found out which they are. Behind has the new ones, and Blocked the older ones.
	blocked := slices.Concat(claimed.Blocked, claimed.Behind)
	hasRows := f.hasRows() || parkedDelayed > 0
	starvesNew := f.ledger.Cursor() == cursorBefore && cursorBefore < claim.High
	parkedBlocked, err := f.parkRuns(ctx, f.chooseBlocked(blocked, claim.Keys, hasRows, starvesNew), claim.Keys)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	hasSeenEvents := len(blocked) > 0 || f.ledger.Cursor() > cursorBefore
	// If one key floods the log, the next fetch looks further ahead for other keys. An idle fetch cannot tell whether that is over.
	if f.hasFreeBacklog { // the lanes would take each place that the new events leave
		f.storage.Memory.noteFlood(max(parkedBlocked, minBacklog))
	} else if hasSeenEvents {
		f.storage.Memory.noteFlood(parkedBlocked)
	}

	// If the claim has stopped among events that are parked now, the next one gets further. KeyUnknown means that it has stopped at an
	// event whose key the store had not read.
	parked := parkedDelayed + parkedBlocked
	hasStoppedEarly := parked >= maxParked || claimed.KeyUnknown
	if parked > 0 && hasStoppedEarly {
		askToFetchAgain(&claimed, parked)
	}
	w, err := f.commit(ctx)
	return claimed, w, err
}

// claimSuspect is the fetch for a possible poison message. Those are never parked, so it serves no lane.
func (f *fetch) claimSuspect(ctx context.Context, claim ledger.Claim) (ledger.Claimed, *Write, error) {
	claimed, err := f.claimOnLedger(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	w, err := f.commit(ctx)
	return claimed, w, err
}

// parkDelayed parks the events that wait for a time, unless they are few and there are no rows yet.
func (f *fetch) parkDelayed(ctx context.Context, keys *ledger.Keys) (parked int64, err error) {
	delayed, _ := countParkable(f.ledger)
	if delayed <= ledger.FewDelayed && !f.hasRows() {
		return 0, nil
	}
	return f.parkRuns(ctx, firstParkable(f.ledger, isDelayed), keys)
}

// chooseBlocked returns the blocked events if they should be parked, and otherwise none. They should if they are many. They also should if
// one waits behind a row, because that may take long, or if they are backlogs and the claim has not reached the new events.
func (f *fetch) chooseBlocked(blocked []ledger.Range, keys *ledger.Keys, hasRows, starvesNew bool) (runs []ledger.Run) {
	if len(blocked) == 0 {
		return nil
	}
	count := int64(0)
	for _, run := range parkableIn(f.ledger, blocked) {
		runs = append(runs, run)
		count += countEvents(run)
	}
	few := int64(fewBlocked)
	if hasRows {
		few = fewBlockedWithRows
	}
	few = max(few, min(2*countLeasedRuns(f.ledger), maxBlockedBesideLeases))
	if count > few || f.waits.hasEventBehindRow || starvesNew && areBacklogs(runs, count, keys) {
		return runs
	}
	return nil
}
