package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the entry point for a fetch when many events are waiting. Such events are parked in rows outside the
// ledger, in one lane (queue) per key. Since only the ledger can lease events, the fetch loads due rows back into the
// ledger, claims there, and parks whatever is left.
//
// Claim chooses one of four strategies:
//
//	the group                            strategy               file
//	handles each partition in order      claimInOrder           claim_ordering.go
//	has just changed its ordering        sortPage               claim_ordering.go
//	lets its keys take turns (Turns)     claimFromLanes         all_lanes.go
//	any other                            claimFromLogAndLanes   claim_usual.go
//
// Each strategy must call commit exactly once, after its last change to a lane, because commit updates the ledger's
// summary of the rows. TestWaitingRowsAgreeWithAModel in package delivery checks the summary after every fetch.

// Storage provides what a claim needs in addition to the ledger.
type Storage struct {
	Source Source  // reads the rows from the store
	Memory *Memory // this process's cache of the lanes that are next in line
	// ReadKeys calls receive with the hashed key (see [ledger.Keys]) of each event in the ranges, omitting events
	// that are not in the log.
	ReadKeys func(ctx context.Context, ranges []ledger.Range, receive func(sequence int64, key uint64)) error
	// Turns is nil unless the fetch has a store.Turns, as it does under a rate limit. If it is set, even new events are
	// parked, and the lanes take turns.
	Turns *Turns
	// InOrder keeps the rows in order per key even though the claim has no Keys. The caller must then release any
	// leased event that has a key.
	InOrder bool
}

// IsNeeded reports whether [Claim] without Turns may do more than [ledger.Ledger.Claim]. That is the case if there
// are rows, or if so many events are waiting that some should be parked. It is false for a healthy group.
func IsNeeded(l *ledger.Ledger, isOrdered, hasKeys bool) bool {
	if l.Rows().Count > 0 {
		return true
	}
	if isOrdered || l.Len() == 0 { // with OrderingPartition, a fetch never parks events
		return false
	}
	delayed, undelayed := countParkable(l) // undelayed events may still be blocked by their keys
	mayHaveManyBlocked := hasKeys && undelayed > ledger.FewDelayed
	return delayed > ledger.FewDelayed || mayHaveManyBlocked
}

// Claim is like [ledger.Ledger.Claim], for a ledger that may have rows. The write is nil if no row changed. Discard
// the ledger after an error, because it may be partly modified.
func Claim(ctx context.Context, l *ledger.Ledger, claim ledger.Claim, s Storage) (claimed ledger.Claimed, w *Write, err error) {
	before := l.Rows()
	f := newFetch(l, s, claim.Now)
	if !claim.Ordered {
		hasOrderPerKey := s.InOrder || claim.Keys != nil && claim.Keys.Limit == 0
		f.setOrderPerKey(hasOrderPerKey)
	}
	switch {
	case claim.Ordered:
		claimed, w, err = f.claimInOrder(ctx, claim)
	case f.isSorting():
		claimed, w, err = f.sortPage(ctx)
	case s.Turns != nil:
		claimed, w, err = f.claimFromLanes(ctx, claim, s.Turns)
	default:
		claimed, w, err = f.claimFromLogAndLanes(ctx, claim)
	}
	// Record the idle keys for autoscalers (idle_keys.go), but only if we are writing anyway.
	if w != nil && f.hasIdleKeys {
		l.SetRows(markIdleKeys(l.Rows(), claim.Now))
	}
	claimed.ChangedRows = w != nil || l.Rows() != before
	return claimed, w, err
}

type fetch struct {
	*change
	storage Storage
	waits   keyWaits
	// hasFreeBacklog is true if a key that isn't busy has a parked backlog (not counting retries), which competes with
	// new events for the batch.
	hasFreeBacklog  bool
	hasIdleKeys     bool // see idle_keys.go
	hasLargeRedrive bool // see redriven.go
}

func newFetch(l *ledger.Ledger, s Storage, now int64) *fetch {
	return &fetch{change: newChange(l, s.Source, now), storage: s, hasLargeRedrive: l.CountRedriven() > ledger.FewDelayed}
}

// askToFetchAgain tells the consumer to fetch again immediately, because this fetch stopped at a work limit after
// parking or sorting the given number of events.
func askToFetchAgain(claimed *ledger.Claimed, moved int64) { claimed.Moved = max(moved, 1) }
