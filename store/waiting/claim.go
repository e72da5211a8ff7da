package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the entry of a fetch for a group in which many events wait. Only the ledger leases events, so a fetch
// loads due rows back into it, calls its claim, and parks what is left.
//
// Claim chooses one of four ways to do that. sortPage only sorts some rows for the new ordering, and leases nothing.
//
//	the group                            way                    file
//	handles each partition in order      claimInOrder           claim_ordering.go
//	has just changed its ordering        sortPage               claim_ordering.go
//	lets its keys take turns (Turns)     claimFromLanes         all_lanes.go
//	any other                            claimFromLogAndLanes   claim_usual.go
//
// Each way must call commit once, after its last change of a lane, because only that brings the ledger's summary of the rows up to date.
// TestWaitingRowsAgreeWithAModel in package delivery checks the summary after each fetch.

// Storage provides what a claim needs in addition to the ledger.
type Storage struct {
	Source Source  // reads the rows from the store
	Memory *Memory // this process's cache of the first rows of the lanes that are served next
	// ReadKeys calls receive with the hashed key (see [ledger.Keys]) of each event in the ranges, omitting events
	// that are not in the log.
	ReadKeys func(ctx context.Context, ranges []ledger.Range, receive func(sequence int64, key uint64)) error
	// Turns is nil unless the fetch has a store.Turns, as under a rate limit. Then new events are parked, too, and the
	// lanes take turns.
	Turns *Turns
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
	delayed, undelayed := countParkable(l) // events that wait until a time, and events that are due but may be blocked by their keys
	mayHaveManyBlocked := hasKeys && undelayed > ledger.FewDelayed
	return delayed > ledger.FewDelayed || mayHaveManyBlocked
}

// Claim is like [ledger.Ledger.Claim], for a ledger that may have rows. The write is nil if no row changed. Discard
// the ledger after an error, because it may be partly modified.
func Claim(ctx context.Context, l *ledger.Ledger, claim ledger.Claim, s Storage) (claimed ledger.Claimed, w *Write, err error) {
	before := l.Rows()
	f := newFetch(l, s, claim.Now)
	if !claim.Ordered {
		hasOrderPerKey := claim.Keys != nil && claim.Keys.Limit == 0 // a Limit above 0 only caps the leases of a key, in any order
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
	if w != nil && f.hasIdleKeys { // the mark alone is not worth a write
		l.SetRows(markIdleKeys(l.Rows(), claim.Now))
	}
	claimed.ChangedRows = w != nil || l.Rows() != before
	return claimed, w, err
}

// fetch is the working state of one call of [Claim].
type fetch struct {
	*change // the ledger, and the rows that were read; see change.go
	storage Storage
	waits   keyWaits
	// hasFreeBacklog says that a key with parked events, other than retries, competes with the new events.
	hasFreeBacklog bool
	hasIdleKeys    bool // see idle_keys.go
}

func newFetch(l *ledger.Ledger, s Storage, now int64) *fetch {
	return &fetch{change: newChange(l, s.Source, now), storage: s}
}

// askToFetchAgain makes the consumer fetch again at once, because the fetch has stopped at a bound. Moved is how many events it has
// parked or sorted.
func askToFetchAgain(claimed *ledger.Claimed, moved int64) { claimed.Moved = max(moved, 1) }
