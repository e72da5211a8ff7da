package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the usual fetch when many events are waiting. It decides when to park events, that is, move them from
// the ledger into per-key queues of rows (lanes). Delayed events, such as retries, wait for a time, and blocked events
// wait for another event with the same key.
//
// These decisions affect only where events wait, never whether they may be leased. As long as the limits below stay
// under ledger.MaxBehind, changing them affects only cost and fairness, which the tests named next to them measure.

// A ledger keeps up to fewBlocked events waiting behind their keys before it parks them, or fewBlockedWithRows if it
// already has rows. A busy group always has some events that are blocked for a moment, and parking those would only
// waste writes. See TestBusyKeysWriteNoRows and TestBusyKeysBesideRowsLeaveASmallLedger in package delivery.
const (
	fewBlocked         = 1000
	fewBlockedWithRows = 16
)

// A ledger with many leases also has more briefly blocked events, and would barely shrink if we parked them. We
// therefore allow two blocked events per leased range, up to this limit; see TestManyLeasesWriteNoRows in package
// delivery.
const maxBlockedBesideLeases = 4000

// minBacklog is how many blocked events a key needs before we consider it backlogged rather than briefly busy.
const minBacklog = 16

// areBacklogs reports whether there are many blocked events on only a few keys. If those stayed in the ledger, they
// would always precede new events and starve the other keys. Once parked, they leave half of each fetch to new events.
func areBacklogs(runs []ledger.Run, count int64, keys *ledger.Keys) bool {
	if count <= ledger.FewDelayed {
		return false
	}
	distinct := make(map[uint64]bool)
	for _, run := range runs {
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, _ := keys.Of(sequence) // known, because the claim has already looked it up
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

// claimFromLogAndLanes leases both new and parked events.
func (f *fetch) claimFromLogAndLanes(ctx context.Context, claim ledger.Claim) (ledger.Claimed, *Write, error) {
	if claim.Alone {
		return f.claimSuspect(ctx, claim)
	}
	// Park the ledger's delayed events first, so that they queue behind those that are already parked instead of
	// overtaking them.
	parkedDelayed, err := f.parkDelayed(ctx, claim.Keys)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	lanes, slots, err := f.findDueLanes(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	cursorBefore := f.ledger.Cursor()
	claimed, err := f.serveLanes(ctx, claim, lanes, slots, unlimitedRoom) // also leases new events
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	// Park the blocked events last, because only the claim can tell us which they are.
	blocked := slices.Concat(claimed.Blocked, claimed.Behind)
	hasRows := f.hasRows() || parkedDelayed > 0
	starvesNew := f.ledger.Cursor() == cursorBefore && cursorBefore < claim.High
	parkedBlocked, err := f.parkRuns(ctx, f.chooseBlocked(blocked, claim.Keys, hasRows, starvesNew), claim.Keys)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	hasSeenEvents := len(blocked) > 0 || f.ledger.Cursor() > cursorBefore
	// If one key is flooding the log, have the next fetch read further ahead to find other keys. A fetch that saw no
	// events can't tell whether the flood is over, so it leaves the estimate alone.
	if f.hasFreeBacklog { // a parked backlog counts as a flood too
		f.storage.Memory.noteFlood(max(parkedBlocked, minBacklog))
	} else if hasSeenEvents {
		f.storage.Memory.noteFlood(parkedBlocked)
	}

	// If the claim stopped at a work limit, parking events has made room for another fetch to get further.
	parked := parkedDelayed + parkedBlocked
	hasStoppedEarly := parked >= maxParked || claimed.KeyUnknown
	if parked > 0 && hasStoppedEarly {
		askToFetchAgain(&claimed, parked)
	}
	w, err := f.commit(ctx)
	return claimed, w, err
}

// claimSuspect fetches a possible poison message. Such events are never parked, so it leases only from the ledger.
func (f *fetch) claimSuspect(ctx context.Context, claim ledger.Claim) (ledger.Claimed, *Write, error) {
	claimed, err := f.claimOnLedger(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	w, err := f.commit(ctx)
	return claimed, w, err
}

// parkDelayed parks the ledger's delayed events, unless there are only a few and nothing is parked yet. It leaves a large
// redrive in the ledger.
func (f *fetch) parkDelayed(ctx context.Context, keys *ledger.Keys) (parked int64, err error) {
	runs := firstParkable(f.ledger, func(run ledger.Run) bool { return isDelayed(run) && !f.isOfLargeRedrive(run) })
	delayed := int64(0)
	for _, run := range runs {
		delayed += countEvents(run)
	}
	if delayed <= ledger.FewDelayed && !f.hasRows() {
		return 0, nil
	}
	return f.parkRuns(ctx, runs, keys)
}

// chooseBlocked returns the blocked events if they should be parked, and nil otherwise. They are parked if there are
// many, if any of them is behind a parked event (which may mean a long wait), or if they are backlogs that kept the
// claim from reaching new events.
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
