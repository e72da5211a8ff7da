package waiting

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file shares a fetch fairly among keys. Only the ledger can lease events, so serveLanes loads parked events back
// into it, and calls its claim.
//
// A fetch of 100 events has 100 places. The lanes whose turn has come share their places equally, so a key with 100,000
// due events gets no more than a key with ten. A lane's room is how many more events the fetch may lease from it.
//
// For example, 30 places go to three lanes with 500, 500 and 4 due events. The first round gives each lane 10 places.
// The third lane leaves 6, so a second round gives 3 more to each of the others.
//
// Loading is not leasing: the ledger checks each key again, and what it does not lease is parked again. So a mistake in the shares costs
// fairness, but not the order. TestLanesTakeTurns in package delivery checks them.

// A dueLane has its turn.
type dueLane struct {
	id        int64
	room      int64 // how many more events the fetch could lease from it
	wasClosed bool  // it has just waited for a rate limit, a throttle or a pause
}

func (d dueLane) hasNoRoom() bool { return d.room == 0 }

// serveLanes fills up to so many places of the claim from the lanes, which come in the order of their turns. The ledger fills the others.
// No key gives more than perKey events.
func (f *fetch) serveLanes(ctx context.Context, claim ledger.Claim, lanes []dueLane, places, perKey int64) (ledger.Claimed, error) {
	hasBusyKey := slices.ContainsFunc(lanes, dueLane.hasNoRoom)
	lanes = slices.DeleteFunc(lanes, dueLane.hasNoRoom)
	withRoom := slices.Clone(lanes)
	for i, d := range lanes {
		if d.id != laneWithoutKey {
			lanes[i].room = min(d.room, perKey)
		}
	}
	if err := f.loadShares(ctx, lanes, places, rand.Int64N(2)); err != nil {
		return ledger.Claimed{}, err
	}
	f.hasIdleKeys = f.findsIdleKeys(withRoom, perKey, hasBusyKey)
	claimed, err := f.claimOnLedger(ctx, claim)
	if err != nil {
		return ledger.Claimed{}, err
	}
	claimed.KeyWaits = claimed.KeyWaits || hasBusyKey
	f.markServed(claimed.Spans)
	f.parkLoaded() // those that the claim has not leased
	return claimed, nil
}

// loadShares loads events of the lanes in rounds, until the places are filled or no lane has a due event left.
// Events whose delay is over, such as due retries, get half of their lane's share if they stand behind a backlog, so
// that it cannot starve them (delayed.go). CoinFlip is 0 or 1, and rounds that half down or up.
func (c *change) loadShares(ctx context.Context, lanes []dueLane, places, coinFlip int64) error {
	var rows []Row
	for len(lanes) > 0 && places > 0 {
		lanes = lanes[:min(int64(len(lanes)), places)] // the other lanes keep their turn for the next fetch
		share := places / int64(len(lanes))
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
			places -= delayed + others
		}
		lanes = slices.DeleteFunc(lanes, func(d dueLane) bool { return d.hasNoRoom() || c.lanes[d.id].isKnownToWait(c.now) })
	}
	c.load(rows)
	return nil
}

// readForRound reads more rows of the lanes whose first row is unknown, or will be used up by their share.
func (c *change) readForRound(ctx context.Context, lanes []dueLane, share int64) error {
	var ids []int64
	var mostWanted int64
	for _, d := range lanes {
		l := c.meetLane(d.id)
		wanted := min(share, d.room)
		if l.isComplete || (l.knowsHead() && l.rows[0].len() > wanted) {
			continue
		}
		ids = append(ids, d.id)
		mostWanted = max(mostWanted, wanted)
	}
	return c.readLanes(ctx, ids, int(mostWanted)+1) // each event may have a row of its own, and one more row is the lane's next head (first row)
}

// markServed lets a lane wait behind the other lanes if the claim has leased one of its events.
func (c *change) markServed(leased []ledger.Span) {
	for _, r := range c.loaded {
		if r.overlapsSpans(leased) {
			c.lanes[r.Lane].markServed()
		}
	}
}
