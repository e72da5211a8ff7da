package waiting

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file finds the keys that a fetch serves next. A lane that was served gets a new turn behind the others, so lanes
// are served round-robin.
//
// findDueLanes answers three questions, and shares.go then serves the lanes:
//
//  1. Which lanes have their turn?
//  2. How many events could each give? A group may have a rule for keys: order per key, or a cap on a key's events in flight. With order, a
//     lane gives none if its key has an event in flight, or an earlier one in the ledger. With a cap, it gives what the cap leaves.
//  3. How many of the fetch's places go to lanes? A fetch of 100 events has 100 places. Each new event gets one, up to half. So lanes
//     get 50 if 500 new events wait, and 90 if 10 do.
//
// Nothing here changes a row, and the claim checks each key again. So a mistake here costs fairness or reads, but not
// the order. TestLanesTakeTurns and TestTakingFromLanesReadsFewRows in package delivery check fairness and reads.

const unlimitedRoom = math.MaxInt64

// findDueLanes returns the lanes that have their turn, in that order, and how many places they may fill together.
func (f *fetch) findDueLanes(ctx context.Context, claim ledger.Claim) (lanes []dueLane, places int64, err error) {
	places = int64(claim.Max) - f.ledger.NewShare(&claim)
	busy := f.findBusyKeys(claim.Keys)
	// Each place may go to another lane, and so needs a head. A head may be of no use if its key is busy, or if this fetch has
	// parked events in its lane. One more head tells when the next lane has its turn.
	wantedHeads := int(places) + len(busy) + len(f.lanes) + 1
	if err := f.readUsefulHeads(ctx, wantedHeads); err != nil {
		return nil, 0, err
	}
	heads := f.listDueHeads()

	readyShare, err := f.findReadyShare(ctx, claim, heads)
	if err != nil {
		return nil, 0, err
	}
	lanes = make([]dueLane, len(heads))
	for i, head := range heads {
		lanes[i] = dueLane{id: head.Lane, room: f.findRoom(&head, claim.Keys, busy[head.Lane]), wasClosed: f.wasClosed(head)}
		if claim.Keys != nil && head.Due == dueAtOnce && lanes[i].room > 0 {
			f.hasFreeBacklog = true
		}
	}
	return lanes, min(places, int64(claim.Max)-readyShare), nil
}

// mayStoredLaneBeDue is false if the ledger's summary of the rows shows that no lane has its turn.
func (f *fetch) mayStoredLaneBeDue() bool { return f.hasRows() && f.summary.Due <= f.now }

// readUsefulHeads reads the stored heads with the earliest turns, if the fetch has a use for them. It also reads the heads of
// f.lanes: the lanes that the fetch has met, which means looked up, for example to park events.
func (f *fetch) readUsefulHeads(ctx context.Context, wanted int) error {
	helpsKeepOrder := f.hasRows() && f.summary.InOrder // with order per key, the heads also tell which events wait behind a row
	if f.mayStoredLaneBeDue() || helpsKeepOrder {
		if err := f.readNextHeads(ctx, f.storage.Memory, wanted); err != nil {
			return err
		}
	}
	return f.readUnknownHeads(ctx)
}

// listDueHeads returns the heads whose turn has come, in that order. A lane that this fetch has met may have another head than the stored one.
func (f *fetch) listDueHeads() (due []Row) {
	for _, l := range f.lanes {
		if len(l.rows) == 0 {
			continue
		}
		head := l.rows[0]
		head.Turn = l.findTurn(f.now)
		if head.Turn <= f.now {
			due = append(due, head)
		}
	}
	if f.nextHeads != nil {
		for _, head := range slices.Concat(f.nextHeads.rows, f.nextHeads.later) {
			if head.Turn > f.now { // and so are all later ones
				break
			}
			if f.lanes[head.Lane] == nil {
				due = append(due, head)
			}
		}
	}
	slices.SortFunc(due, func(a, b Row) int {
		return cmp.Or(cmp.Compare(findSortKey(a.Turn, f.now), findSortKey(b.Turn, f.now)), compareSequences(a, b))
	})
	return due
}

// findReadyShare returns how many places the lanes must leave to events that are ready in the ledger itself, such as replayed ones.
func (f *fetch) findReadyShare(ctx context.Context, claim ledger.Claim, heads []Row) (int64, error) {
	// Due is the end of the delay of a row's own events, whereas Turn belongs to the lane.
	hasDelayedHead := slices.ContainsFunc(heads, func(head Row) bool { return head.Due != dueAtOnce })
	if !hasDelayedHead { // only retries come again and again, and so could starve others
		return 0, nil
	}
	places := f.ledger.OpenShare(&claim)
	if places == 0 || claim.Keys == nil {
		return places, nil
	}
	// A ready event that waits behind a row could not use its place, so count again without those. That may need a read.
	keys := *claim.Keys
	if err := f.addWaits(ctx, &keys, &claim); err != nil {
		return 0, err
	}
	claim.Keys = &keys
	return f.ledger.OpenShare(&claim), nil
}

// busyKey describes the events of one key that are in the ledger itself.
type busyKey struct {
	inFlight int64
	// With order per key, these two say whether the key has an event that is not in flight, and which is the first.
	hasWaiting   bool
	firstWaiting int64
}

// findBusyKeys returns what the ledger has of each key, by lane. Keys is nil if the group has no rule for keys.
func (f *fetch) findBusyKeys(keys *ledger.Keys) map[int64]busyKey {
	mayServeLanes := f.mayStoredLaneBeDue() || len(f.lanes) > 0
	if keys == nil || !mayServeLanes {
		return nil
	}
	busy := make(map[int64]busyKey)
	for run := range f.ledger.All() { // a run is a range of sequences in the same state
		inFlight := isInFlight(run, f.now)
		if !inFlight && !f.summary.InOrder { // without order, an event that waits is in nobody's way
			continue
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, isKnown := keys.Of(sequence)
			if !isKnown { // the claim stops here, too
				break
			}
			b := busy[laneOf(key)]
			if inFlight {
				b.inFlight++
			} else if !b.hasWaiting {
				b.hasWaiting = true
				b.firstWaiting = sequence
			}
			busy[laneOf(key)] = b
		}
	}
	return busy
}

// findRoom returns how many events the claim could lease from the lane of a head.
func (f *fetch) findRoom(head *Row, keys *ledger.Keys, b busyKey) int64 {
	if keys == nil || head.Lane == laneWithoutKey {
		return unlimitedRoom
	}
	if !f.summary.InOrder {
		return max(int64(keys.Limit)-b.inFlight, 0)
	}
	hasEarlierEvent := b.hasWaiting && b.firstWaiting < head.From
	if b.inFlight > 0 || hasEarlierEvent {
		return 0
	}
	return unlimitedRoom
}
