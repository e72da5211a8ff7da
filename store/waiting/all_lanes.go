package waiting

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the fetch for groups whose keys take turns, for example under a rate limit. If "acme" appends 5,000
// events and then "bob" appends one, delivering in log order could make bob wait for hours. This fetch therefore never
// leases straight from the log. It first parks the events in lanes (one queue per key), and then serves the lanes
// round-robin. When a key reaches its limit, its lane is closed, which postpones its turn.
//
// Preserve these rules:
//
//   - Events are leased only from lanes, or they would bypass their key's turn; see
//     TestNothingIsLeasedUntilALargeReplayIsInLanes.
//   - Released events are parked before new ones, so that they stay ahead of their key's later events; see storetest's
//     keysTakeTurns.
//   - A closed lane causes no writes while it waits. TestEventsOfLimitedKeysAreWrittenThreeTimes in package delivery
//     counts the writes.

// Turns mirrors store.Turns, with lanes instead of keys. A claim with Turns parks new events in lanes before it leases
// them, so a key with one event is served just as soon as a key with a million.
//
// New is the maximum number of new events that a claim parks, and PerKey is the maximum that it loads from one lane.
// Closed maps lanes to the time until which they must wait, in Unix microseconds.
type Turns struct {
	New, PerKey int
	Closed      map[int64]int64
}

// maxNewParked caps Turns.New, to limit the size of a write.
const maxNewParked = 5000

// claimFromLanes parks waiting and new events, closes the lanes that have to wait, and serves the remaining due lanes.
func (f *fetch) claimFromLanes(ctx context.Context, claim ledger.Claim, turns *Turns) (ledger.Claimed, *Write, error) {
	parked, err := f.parkAll(ctx, claim, turns.New)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}

	// From here on, the ledger may lease only the events that we load from lanes.
	claim = withoutNewEvents(claim)
	if parked.mayHaveLeftSome {
		claim.Max = 0 // lease nothing until later fetches have parked the rest
	}
	due, slots, err := f.findDueLanes(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	open, hasClosedSome := f.closeLanes(due, turns.Closed)
	claimed, err := f.serveLanes(ctx, claim, open, slots, int64(turns.PerKey))
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	claimed.Missed += parked.missed
	claimed.Unselected += parked.unselected

	w, err := f.commit(ctx)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	// A fetch reads only the next few lanes. If they all had to wait, other lanes may still be due.
	mayHaveMissedLanes := hasClosedSome && len(claimed.Spans) == 0 && f.ledger.Rows().Due <= f.now
	if parked.mayHaveLeftSome || parked.hasMoreInLog || mayHaveMissedLanes {
		askToFetchAgain(&claimed, parked.count)
	}
	return claimed, w, nil
}

type parkResult struct {
	count              int64 // the number of events parked
	missed, unselected int64 // new events that were skipped; see [ledger.Claimed]
	mayHaveLeftSome    bool  // parkAll stopped at maxParked, so the ledger may still have waiting events
	hasMoreInLog       bool  // another fetch would park more new events
}

// parkAll parks the events that are waiting in the ledger, followed by up to maxNew new events.
func (f *fetch) parkAll(ctx context.Context, claim ledger.Claim, maxNew int) (parkResult, error) {
	released, err := f.parkRuns(ctx, firstParkable(f.ledger, anyRun), claim.Keys)
	if err != nil {
		return parkResult{}, err
	}
	if released >= maxParked {
		return parkResult{count: released, mayHaveLeftSome: true}, nil
	}

	claim.Max = min(maxNew, maxNewParked, maxParked-1-int(released)) // keep the total below maxParked
	cursorBefore := f.ledger.Cursor()
	opened := f.ledger.OpenNew(claim)
	fresh, err := f.parkRuns(ctx, firstParkable(f.ledger, anyRun), claim.Keys)
	if err != nil {
		return parkResult{}, err
	}
	// If we were allowed to park new events and the cursor still didn't move, fetching again won't help.
	isStuck := claim.Max != 0 && f.ledger.Cursor() == cursorBefore
	return parkResult{
		count: released + fresh, missed: opened.Missed, unselected: opened.Unselected,
		hasMoreInLog: f.ledger.Cursor() < claim.High && !isStuck,
	}, nil
}

// withoutNewEvents returns a claim that neither leases nor skips any new events.
func withoutNewEvents(claim ledger.Claim) ledger.Claim {
	claim.Selection = &ledger.Selection{After: math.MaxInt64}
	return claim
}

// closeLanes postpones the turn of each due lane that has to wait, and returns the other lanes. It reuses the due
// slice.
func (f *fetch) closeLanes(due []dueLane, closedUntil map[int64]int64) (open []dueLane, hasClosedSome bool) {
	open = due[:0]
	for _, d := range due {
		if closedUntil[d.id] <= f.now {
			open = append(open, d)
			continue
		}
		f.trackLane(d.id).close(closedUntil[d.id])
		hasClosedSome = true
	}
	return open, hasClosedSome
}
