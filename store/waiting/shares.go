package waiting

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file shares a fetch fairly among keys. A fetch has one slot per event, and the due lanes (per-key queues of
// parked events) share their slots equally, so a key with 100,000 due events gets no more than a key with ten.
//
// For example, suppose that three lanes with 500, 500 and 4 due events share 30 slots. The first round offers each lane
// 10 slots. The third lane leaves 6 unused, so a second round gives the other two 3 more each.
//
// This file only loads the chosen events into the ledger. The ledger's claim checks each key again, and whatever it
// doesn't lease is parked again, so a bug here can cost fairness but can't break the order. TestLanesTakeTurns in
// package delivery checks the shares.

type dueLane struct {
	id        int64
	room      int64 // how many more events the fetch may lease from this lane
	wasClosed bool  // the lane has just waited for a rate limit, a throttle or a pause
}

func (d dueLane) hasNoRoom() bool { return d.room == 0 }

// serveLanes fills up to the given number of slots from the lanes, which must be sorted by turn, taking at most perKey
// events per key. It then runs the ledger's claim, which fills the remaining slots.
func (f *fetch) serveLanes(ctx context.Context, claim ledger.Claim, lanes []dueLane, slots, perKey int64) (ledger.Claimed, error) {
	hasBusyKey := slices.ContainsFunc(lanes, dueLane.hasNoRoom)
	lanes = slices.DeleteFunc(lanes, dueLane.hasNoRoom)
	withRoom := slices.Clone(lanes)
	for i, d := range lanes {
		if d.id != laneWithoutKey {
			lanes[i].room = min(d.room, perKey)
		}
	}
	if err := f.loadShares(ctx, lanes, slots, rand.Int64N(2)); err != nil {
		return ledger.Claimed{}, err
	}
	f.hasIdleKeys = f.findsIdleKeys(withRoom, perKey, hasBusyKey)
	claimed, err := f.claimOnLedger(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, err
	}
	claimed.KeyWaits = claimed.KeyWaits || hasBusyKey
	f.markServed(claimed.Spans)
	f.parkLoaded() // put back the events that the claim didn't lease
	return claimed, nil
}

// loadShares loads events from the lanes in rounds, until the slots are full or no lane has due events left. Due
// retries behind a backlog get half of their lane's share, so that the backlog can't starve them (delayed.go). coinFlip
// is 0 or 1, and decides whether that half is rounded down or up.
func (c *change) loadShares(ctx context.Context, lanes []dueLane, slots, coinFlip int64) error {
	var rows []Row
	for len(lanes) > 0 && slots > 0 {
		lanes = lanes[:min(int64(len(lanes)), slots)] // the remaining lanes stay first in line for the next fetch
		share := slots / int64(len(lanes))
		if err := c.readForRound(ctx, lanes, share); err != nil {
			return err
		}
		if err := c.readDelayed(ctx, lanes, int(share)); err != nil {
			return err
		}
		for i, d := range lanes {
			wanted := min(share, d.room)
			var delayed, others int64
			rows, delayed = c.lanes[d.id].takeDelayed(rows, (wanted+coinFlip)/2, c.now)
			rows, others = c.lanes[d.id].takeDue(rows, wanted-delayed, c.now)
			lanes[i].room -= delayed + others
			slots -= delayed + others
		}
		lanes = slices.DeleteFunc(lanes, func(d dueLane) bool { return d.hasNoRoom() || c.lanes[d.id].isKnownToWait(c.now) })
	}
	c.load(rows)
	return nil
}

// readForRound reads more rows from each lane whose first row is unknown or will be used up in this round.
func (c *change) readForRound(ctx context.Context, lanes []dueLane, share int64) error {
	var ids []int64
	var mostWanted int64
	for _, d := range lanes {
		l := c.trackLane(d.id)
		wanted := min(share, d.room)
		if l.isComplete || (l.knowsHead() && l.rows[0].len() > wanted) {
			continue
		}
		ids = append(ids, d.id)
		mostWanted = max(mostWanted, wanted)
	}
	return c.readLanes(ctx, ids, int(mostWanted)+1) // at worst one row per event, plus the lane's next head
}

// markServed sends every lane from which the claim leased an event to the back of the queue. During a large redrive, the
// other loaded lanes go there too, because they may be waiting for a redriven event and would block the front.
func (f *fetch) markServed(leased []ledger.Span) {
	for _, r := range f.loaded {
		if f.hasLargeRedrive || r.overlapsSpans(leased) {
			f.lanes[r.Lane].markServed()
		}
	}
}
