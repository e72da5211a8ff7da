// Package waiting moves events that are delayed, or queued behind their key, out of the ledger and into separate
// rows. You need it only to write your own store.
//
// A ledger is a group's state in one partition. It stores open (unfinished) events as runs, which are ranges in the
// same state, and every fetch and settlement rewrites all of it. If one customer is down and 200,000 of its events
// are waiting for a retry, each would need its own run, slowing down every healthy event. In rows, they cost
// nothing until they are due.
//
// This package contains the logic. Your store only implements [Source], and saves each [Write] together with its
// ledger.
//
// # Lanes
//
// Parking moves events from the ledger into rows, and loading moves them back so that a claim can lease them. The
// rows of one key form a lane, whose first row is its head. Lanes are served round-robin: the head records the
// lane's next turn, and a lane that has been served moves to the back of the queue. A lane is closed while its turn
// is postponed, for example by a rate limit.
//
// A lane's backlog consists of its rows that have no due time. If a lane has nothing to wait for, its turn is a
// queue position instead of a time. Positions sort before all times, so the lane stays due even if the clock is set
// back.
//
//	lane   events    due    turn
//	acme   101..900  09:00  09:00  the head of acme
//	acme   950       09:02
//	beta   920..925  09:01  09:01  the head of beta
//
// Suppose that at 09:05 a fetch may lease 10 waiting events. Both lanes are due, so each gets 5, although acme has
// far more events. The fetch loads 101..105 and 920..924 into the ledger, leases them there, and parks any that it
// could not lease.
//
// # Rules
//
//   - An open event is either in the ledger or in exactly one row. Leases and strikes (the evidence against a
//     possible poison message) exist only in the ledger.
//   - Rows change only together with their ledger, so they can be read without a lock: if the ledger's version is
//     unchanged when it is written, the rows were current.
//   - The ledger keeps a summary of its rows in [ledger.Rows], so its frontier (committed offset), counts and due
//     time include them.
//
// A ledger refers to its rows by a random number, called the set. After a seek or the deletion of a group, the old
// set's rows become orphans that will never be read or referenced again. The store removes them in small batches;
// see [Orphans].
package waiting

// Redis and PostgreSQL duplicate the rules for lanes and turns in Lua and SQL. docs/design/rules.md lists the files
// that must change together.

import (
	"cmp"
	"context"
)

// Row is a range of consecutive events in one lane that share the same state. A store must preserve every field
// exactly, and never updates a row. Numeric fields are never negative, and Reason is the last error. Rows in a set
// do not overlap, so To is unique within the set.
type Row struct {
	// ID is random and never reused. A store that does not need it may omit it and return 0.
	ID       int64
	From, To int64 // sequence numbers, inclusive
	Lane     int64 // a hash of the key, or 0 if the events have none
	// Rank and To sort the rows within a lane. Rank is the due time, or 0 if the row has no due time or its key must
	// stay in sequence order.
	Rank    int64
	Turn    int64 // when the lane may be served, or its position; 0 unless this is the head
	Due     int64 // in Unix microseconds; 0 means immediately
	Attempt int   // how many attempts have failed
	Reason  string
}

// Field values with a special meaning. They are stored, so they must not change.
const (
	laneWithoutKey = 0 // the Lane of all events without a key
	dueAtOnce      = 0 // the Due of events without a delay
	noTurn         = 0 // the Turn of a row that is not a head
	earliestTurn   = 1 // the lowest Turn that a head can have
)

// laneOf converts a key's hash to a lane ID, which is never negative because the hash has 63 bits.
func laneOf(key uint64) int64 { return int64(key) }

func keyOf(lane int64) uint64 { return uint64(lane) }

func (r *Row) len() int64 { return r.To - r.From + 1 }

func (r *Row) isHead() bool { return r.Turn != noTurn }

// isClosed reports whether a lane's turn has been postponed, for example by a rate limit. The row must be the lane's
// head.
func (r *Row) isClosed(now int64) bool { return r.Turn > max(r.Due, now) }

// canJoin reports whether next directly follows r and has the same state. If you add a field to Row, compare it here.
func (r *Row) canJoin(next *Row) bool {
	return r.To+1 == next.From && r.Rank == next.Rank && r.Due == next.Due && r.Attempt == next.Attempt && r.Reason == next.Reason
}

func (r *Row) equalsExceptID(other Row) bool {
	other.ID = r.ID
	return *r == other
}

// The three sort orders, one for each method of Source.

func compareSequences(a, b Row) int { return cmp.Compare(a.To, b.To) }

func compareTurns(a, b Row) int { return cmp.Or(cmp.Compare(a.Turn, b.Turn), cmp.Compare(a.To, b.To)) }

func compareInLane(a, b Row) int { return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.To, b.To)) }

// Source reads the rows of one ledger. Each method needs an index, so that its work does not grow with the number
// of rows. A method returns fewer rows than the limit only if there are no more. It must not lag behind the ledger
// that the caller has read: it sees the rows that were written with that ledger, and all earlier writes. The caller
// may keep and change the slices.
//
// A Source should also have the following method, which is like Lanes but returns only rows with at least this
// Rank. Without it, a due retry overtakes its key's backlog only if it is among the 1,000 lowest rows.
//
//	LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]Row, error)
type Source interface {
	// Rows returns the first rows with To >= from, sorted by To.
	Rows(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Heads returns the first rows with Turn >= from, sorted by Turn and To. From is at least 1.
	Heads(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Lanes returns up to limit rows from the start of each lane, as sorted by Rank and To. The result may be in
	// any order. The lanes are ascending, and there may be many thousands of them.
	Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]Row, error)
}

// Write describes changes to a set's rows, and must be stored atomically with the ledger. Apply Remove first,
// because a row in Add may have the same To as a removed one. Each list may be empty or contain many thousands of
// rows.
type Write struct {
	Set         int64 // positive
	Remove, Add []Row
}
