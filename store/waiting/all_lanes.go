package waiting

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the fetch in which keys take turns, as under a rate limit. One key's backlog must not hide the others:
// if "acme" has appended 5,000 events and then "bob" one, the order of the log could make bob wait for hours. So this
// fetch leases nothing straight from the log. It first parks the events. Then it serves the lanes round-robin. If a key
// has reached its limit, its lane is closed: its turn is put off.
//
// A change must keep these rules:
//
//   - Events are leased only from lanes, or they would not wait for their key's turn; see TestNothingIsLeasedUntilALargeReplayIsInLanes.
//   - An event that a consumer has given back unfinished comes before the later events of its key. So it is parked first;
//     see the case keysTakeTurns of package storetest.
//   - A closed lane costs no further writes while it waits. TestEventsOfLimitedKeysAreWrittenThreeTimes in package delivery counts them.

// Turns mirrors store.Turns, with lanes instead of keys. A claim with Turns parks new events in lanes before it
// leases them, so a key with one event is served just as soon as a key with a million.
//
// New is the maximum number of new events that a claim parks, and PerKey is the maximum that it loads from one
// lane. Closed maps lanes to the time until which they must wait, in Unix microseconds.
type Turns struct {
	New, PerKey int
	Closed      map[int64]int64
}

// maxNewParked bounds Turns.New, and with it the size of a write.
const maxNewParked = 5000

// claimFromLanes parks events, closes lanes, and serves the other lanes that have their turn.
func (f *fetch) claimFromLanes(ctx context.Context, claim ledger.Claim, turns *Turns) (ledger.Claimed, *Write, error) {
	parked, err := f.parkAll(ctx, claim, turns.New)
	if err != nil {
		return ledger.Claimed{}, nil, err
	}

	// The first rule: the ledger must find nothing to lease but the events that are loaded from lanes.
	claim = withoutNewEvents(claim)
	if parked.mayHaveLeftSome {
		claim.Max = 0 // lease nothing until later fetches have parked the rest
	}
	due, places, err := f.findDueLanes(ctx, claim) // places is how many events the lanes may give together
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	open, hasClosedSome := f.closeLanes(due, turns.Closed)
	claimed, err := f.serveLanes(ctx, claim, open, places, int64(turns.PerKey))
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	claimed.Missed += parked.missed
	claimed.Unselected += parked.unselected

	w, err := f.commit(ctx) // only builds the write, which the store then makes
	if err != nil {
		return ledger.Claimed{}, nil, err
	}
	// A fetch reads only the next few lanes. If it has closed them all, open ones may follow. Rows().Due is when the next one may be due.
	mayHaveMissedLanes := hasClosedSome && len(claimed.Spans) == 0 && f.ledger.Rows().Due <= f.now
	if parked.mayHaveLeftSome || parked.hasMoreInLog || mayHaveMissedLanes {
		askToFetchAgain(&claimed, parked.count)
	}
	return claimed, w, nil
}

// parkResult says what parkAll has done.
type parkResult struct {
	count              int64 // parked events
	missed, unselected int64 // new events that were skipped; see [ledger.Claimed]
	mayHaveLeftSome    bool  // the ledger may still have events that wait, because one write parks at most maxParked
	hasMoreInLog       bool  // another fetch would park more new events
}

// parkAll parks the events that were given back to the ledger, and then up to maxNew new ones.
func (f *fetch) parkAll(ctx context.Context, claim ledger.Claim, maxNew int) (parkResult, error) {
	givenBack, err := f.parkRuns(ctx, firstParkable(f.ledger, anyRun), claim.Keys)
	if err != nil {
		return parkResult{}, err
	}
	if givenBack >= maxParked {
		return parkResult{count: givenBack, mayHaveLeftSome: true}, nil
	}

	claim.Max = min(maxNew, maxNewParked, maxParked-1-int(givenBack)) // both kinds together stay below maxParked
	cursorBefore := f.ledger.Cursor()
	opened := f.ledger.OpenNew(claim) // moves the cursor, and puts the new events into the ledger without a lease
	fresh, err := f.parkRuns(ctx, firstParkable(f.ledger, anyRun), claim.Keys)
	if err != nil {
		return parkResult{}, err
	}
	// If the cursor has not moved although it might have, the next fetch would get no further either.
	isStuck := claim.Max != 0 && f.ledger.Cursor() == cursorBefore
	return parkResult{
		count: givenBack + fresh, missed: opened.Missed, unselected: opened.Unselected,
		hasMoreInLog: f.ledger.Cursor() < claim.High && !isStuck,
	}, nil
}

// withoutNewEvents returns a claim whose filter selects no new event, and skips none.
func withoutNewEvents(claim ledger.Claim) ledger.Claim {
	claim.Selection = &ledger.Selection{After: math.MaxInt64}
	return claim
}

// closeLanes puts off the turn of each due lane that must wait, and returns the others. It reuses the slice.
func (f *fetch) closeLanes(due []dueLane, closedUntil map[int64]int64) (open []dueLane, hasClosedSome bool) {
	open = due[:0]
	for _, d := range due {
		if closedUntil[d.id] <= f.now {
			open = append(open, d)
			continue
		}
		f.meetLane(d.id).close(closedUntil[d.id])
		hasClosedSome = true
	}
	return open, hasClosedSome
}
