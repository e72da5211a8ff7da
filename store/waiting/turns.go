package waiting

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file finds the lanes (per-key queues of parked events) that a fetch serves next, in round-robin order.
// findDueLanes answers three questions, and shares.go then serves the lanes:
//
//  1. Which lanes are due?
//  2. How many events can each lane supply? With order per key, a lane supplies nothing while its key has an event in
//     flight or an earlier event in the ledger. With a limit per key, it supplies whatever the limit still allows.
//  3. How many of the fetch's slots go to the lanes? New events get one slot each, up to half of the fetch. In a fetch
//     of 100, the lanes get 50 slots if there are 500 new events, and 90 if there are 10.
//
// Nothing here changes a row, and the claim checks each key again, so a bug can cost fairness or reads but can't break
// the order. See TestLanesTakeTurns and TestTakingFromLanesReadsFewRows in package delivery.

const unlimitedRoom = math.MaxInt64

// findDueLanes returns the due lanes, sorted by turn, and the total number of slots that they may fill.
func (f *fetch) findDueLanes(ctx context.Context, claim ledger.Claim) (lanes []dueLane, slots int64, err error) {
	slots = int64(claim.Max) - f.ledger.NewShare(&claim)
	if f.hasLargeRedrive {
		slots -= slots / 2
	}
	busy := f.findBusyKeys(claim.Keys)
	// To choose lanes, we read the head (the first row) of each. In the worst case, every slot goes to a different lane.
	// Some heads may turn out to be useless, because their key is busy or this fetch has just parked events in their
	// lane, so we read that many more. The last extra head tells us when the next lane is due.
	wantedHeads := int(slots) + len(busy) + len(f.lanes) + 1
	if err := f.readUsefulHeads(ctx, claim.Keys, wantedHeads); err != nil {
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
	return lanes, min(slots, int64(claim.Max)-readyShare), nil
}

func (f *fetch) mayStoredLaneBeDue() bool { return f.hasRows() && f.summary.Due <= f.now }

// readUsefulHeads reads the first rows of the lanes in f.lanes and, if the fetch can use them, of the lanes that are
// next in line.
func (f *fetch) readUsefulHeads(ctx context.Context, keys *ledger.Keys, wanted int) error {
	helpsKeepOrder := keys != nil && f.hasRows() && f.summary.InOrder // the heads also show which keys have parked events
	if f.mayStoredLaneBeDue() || helpsKeepOrder {
		if err := f.readNextHeads(ctx, f.storage.Memory, wanted); err != nil {
			return err
		}
	}
	return f.readUnknownHeads(ctx)
}

// listDueHeads returns the first rows of the due lanes, in the order in which to serve them. Lanes that this fetch has
// modified come from f.lanes instead of the store.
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
			if head.Turn > f.now { // the heads are sorted, so none of the rest is due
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

// findReadyShare returns how many slots the lanes must leave for events that are ready in the ledger itself, such as
// replayed events.
func (f *fetch) findReadyShare(ctx context.Context, claim ledger.Claim, heads []Row) (int64, error) {
	hasDelayedHead := slices.ContainsFunc(heads, func(head Row) bool { return head.Due != dueAtOnce })
	if !hasDelayedHead { // only retries keep coming back, so only they could starve other events
		return 0, nil
	}
	slots := f.ledger.OpenShare(&claim)
	if slots == 0 || claim.Keys == nil {
		return slots, nil
	}
	// An event that is waiting behind a parked event couldn't use its slot, so recount without such events. This may
	// need a read.
	keys := *claim.Keys
	if err := f.addWaits(ctx, &keys, &claim); err != nil {
		return 0, err
	}
	claim.Keys = &keys
	return f.ledger.OpenShare(&claim), nil
}

// A busyKey describes one key's events in the ledger itself.
type busyKey struct {
	inFlight int64
	// The key's first event that isn't in flight, if any. Set only with order per key.
	hasWaiting   bool
	firstWaiting int64
}

// findBusyKeys summarizes the ledger's events by lane. It returns nil if the group neither orders nor limits its keys,
// or if no lane can be due.
func (f *fetch) findBusyKeys(keys *ledger.Keys) map[int64]busyKey {
	mayServeLanes := f.mayStoredLaneBeDue() || len(f.lanes) > 0
	if keys == nil || !mayServeLanes {
		return nil
	}
	busy := make(map[int64]busyKey)
	for run := range f.ledger.All() {
		inFlight := isInFlight(run, f.now)
		if !inFlight && !f.summary.InOrder { // without ordering, a waiting event blocks nothing
			continue
		}
		if f.isOfLargeRedrive(run) { // we would read a lane's head for each of its keys; see markServed
			continue
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, isKnown := keys.Of(sequence)
			if !isKnown { // the claim also stops at the first unknown key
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

// findRoom returns how many events the claim could lease from the given head's lane.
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
