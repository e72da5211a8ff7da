// Package waiting keeps the events that wait for a time, or behind their key, in rows beside the ledger.
//
// A ledger is the state of a group in one partition. It keeps the open (unfinished) events as runs: ranges in the same state.
// Each fetch and each settlement writes the whole ledger. If one customer is down and 200,000 of its events wait for a
// retry, the ledger would have a run for each, and every healthy event would pay for them. In rows they cost nothing
// until they are due.
//
// This package has the rules. A store has only the rows: it implements [Source], and stores each [Write] together with
// its ledger.
//
// # Words and an example
//
// A claim is the ledger's step that leases events. To park events is to move them from the ledger into rows, and to
// load them is to move them back. The rows of one key are a lane, and the first row of a lane is its head. Lanes take
// turns: a head has the time of the lane's next turn, and a lane that was served goes to the end of the queue. A lane
// is closed if its turn was put off because its key must wait, as for a rate limit. An operation meets a lane when it
// first looks it up (meetLane). A place is room for one event in a claim.
//
// The backlog of a lane is its rows without a due time. If a lane waits for nothing, its turn is a position in the
// queue: a number below all times, so that the lane stays due if the clock is set back.
//
//	lane   events    due    turn
//	acme   101..900  09:00  09:00  the head of acme
//	acme   950       09:02
//	beta   920..925  09:01  09:01  the head of beta
//
// At 09:05 a fetch may lease 10 waiting events. The turns of both lanes have come, so each gets 5, although acme
// has far more events. The fetch loads 101..105 and 920..924 into the ledger, and leases them there. Then it parks
// again what it could not lease.
//
// # Rules
//
//   - An open event is in the ledger or in one row, never in both. Only the ledger has leases and strikes (the score of
//     a possible poison message).
//   - Rows change only together with their ledger. So rows may be read without a lock: if the ledger still has its
//     version when it is written, they were current.
//   - The ledger has a summary of its rows, [ledger.Rows], so its frontier (committed offset), count and due time include them.
//   - Redis and PostgreSQL repeat the rules for lanes and turns in Lua and SQL. docs/design/rules.md names the files
//     that change together.
//
// A ledger names its rows by a random number, the set. Rows of a set that no ledger names are orphans, for example
// after a seek or the deletion of a group. Nobody reads them, and no ledger will name them again. The store removes
// them, many in small steps.
package waiting

import (
	"cmp"
	"context"
)

// Row has neighbouring events of one lane that wait in the same state. A store keeps all fields as they are, and never changes a row.
// No number is negative. The rows of a set do not overlap, so To identifies a row in its set. Reason is the last error.
type Row struct {
	// ID is random, and never used again. A store that does not need it may leave it out, and return 0.
	ID       int64
	From, To int64 // sequences, both included
	Lane     int64 // a hash of the key, or 0 if the events have none
	// Rank sorts the rows of a lane, together with To. It is a due time, or 0 if the row has none or the key must stay in
	// the order of its sequences.
	Rank    int64
	Turn    int64 // when the lane may be served, or its position; 0 unless this is the head
	Due     int64 // in microseconds; 0 is at once
	Attempt int   // how many attempts have failed
	Reason  string
}

// The values of a row's fields that have a meaning of their own. They are stored.
const (
	laneWithoutKey = 0 // the Lane of all events without a key
	dueAtOnce      = 0 // the Due of events without a delay
	noTurn         = 0 // the Turn of a row that is not a head
	earliestTurn   = 1 // so no head has a lower Turn than this
)

// laneOf returns the lane of a key's hash. That has 63 bits, so a lane is never negative.
func laneOf(key uint64) int64 { return int64(key) }

func keyOf(lane int64) uint64 { return uint64(lane) }

func (r *Row) len() int64 { return r.To - r.From + 1 }

func (r *Row) isHead() bool { return r.Turn != noTurn }

// isClosed reports whether the lane of a head is blocked, as by a rate limit: its turn is later than both now and the head's due time.
func (r *Row) isClosed(now int64) bool { return r.Turn > max(r.Due, now) }

// canJoin reports whether the next row of a lane continues this one in the same state. A new field of Row must be compared here.
func (r *Row) canJoin(next *Row) bool {
	return r.To+1 == next.From && r.Rank == next.Rank && r.Due == next.Due && r.Attempt == next.Attempt && r.Reason == next.Reason
}

func (r *Row) equalsExceptID(other Row) bool {
	other.ID = r.ID
	return *r == other
}

// These are the three orders of rows, one for each method of Source.

func compareSequences(a, b Row) int { return cmp.Compare(a.To, b.To) }

func compareTurns(a, b Row) int { return cmp.Or(cmp.Compare(a.Turn, b.Turn), cmp.Compare(a.To, b.To)) }

func compareInLane(a, b Row) int { return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.To, b.To)) }

// Source reads the rows of one ledger. Each method needs an index, so that its work does not grow with the number of rows. A
// method returns fewer rows than the limit only if there are no more. It must not lag behind the ledger that the caller has
// read: it sees the rows that were written with that ledger, and all earlier writes. The caller may keep and change the
// slices.
//
// A Source should also have the following method, which is Lanes for the rows with at least this Rank. Without it, a
// due retry passes the backlog of its key only if it is among the 1,000 lowest rows.
//
//	LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]Row, error)
type Source interface {
	// Rows returns the first rows with To >= from, sorted by To.
	Rows(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Heads returns the first rows with Turn >= from, sorted by Turn and To. From is at least 1.
	Heads(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Lanes returns the first rows of each lane by Rank and To, up to limit for each. The result may have any order. The lanes are
	// ascending, and may be many thousands.
	Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]Row, error)
}

// Write changes the rows of a set. Store it together with the ledger, or not at all. Remove comes first: a row of Add may have the same To
// as one of Remove. Each list may be empty, or have many thousands of rows.
type Write struct {
	Set         int64 // positive
	Remove, Add []Row
}
