package ledger

import (
	"slices"
	"strconv"
)

// Settling an event ends its lease with an outcome. A settlement names the claim that leased the event, and takes
// effect only if the event is still leased under that claim. This fences off a consumer that has lost its lease:
//
//	A leases event 7 with claim 5, and hangs
//	the lease expires, and B leases event 7 with claim 9
//	A acknowledges 7 with claim 5: the lease is lost, and nothing changes
//
// If an operator has given up on a leased event (give_up.go), Ack is refused and any other outcome dead-letters the
// event.
//
// If you add an outcome, update applyOutcome and isKnown; if you add a field to Settlement, update hasSameEffect. Redis
// and PostgreSQL implement the same rules in Lua and SQL. TestOperationsAgainstModel compares Settle with a model that
// settles one event at a time.

// A Ref names a delivery and the claim that has leased it.
type Ref struct {
	Sequence int64
	Claim    uint64
	Alone    bool // whether the process is handling no other event; used only by Renew
}

// An Outcome is how a delivery is settled.
type Outcome uint8

const (
	// Ack finishes the event as successfully handled.
	Ack Outcome = iota + 1
	// Nack makes the event available again at NotBefore. It counts the attempt, and clears the strikes because the
	// process survived.
	Nack
	// Reject finishes the event as a dead letter.
	Reject
	// Release makes the event available again at NotBefore, as if it had not been fetched.
	Release
)

const noOutcome Outcome = 0

func (o Outcome) isKnown() bool { return o >= Ack && o <= Release }

// String returns the outcome in lower case.
func (o Outcome) String() string {
	switch o {
	case Ack:
		return "ack"
	case Nack:
		return "nack"
	case Reject:
		return "reject"
	case Release:
		return "release"
	}
	return "Outcome(" + strconv.Itoa(int(o)) + ")"
}

// A Settlement settles one delivery.
type Settlement struct {
	Ref
	Outcome   Outcome
	NotBefore int64  // for Nack and Release; 0 means immediately
	Reason    string // for Nack and Reject
	// After is an earlier event that must be finished first, or 0. Release ignores it unless Continues is set.
	After int64
	// Continues marks a Release whose handler has done part of its work. Reason then replaces the stored reason, and
	// the event's strikes are cleared.
	Continues bool
}

// Settled is the result of a batch of settlements.
type Settled struct {
	// Held reports for each item in the batch whether it still held its lease and was settled. It is unrelated to
	// circuit breaker holds.
	Held []bool
	Dead []Dead // ascending; neighbours with the same attempts and reason share an entry
	// Early lists the indexes of the items that had no effect because their After event is unfinished. Their leases
	// remain valid.
	Early []int
	// GivenUp lists the indexes of the acknowledgements that had no effect because their event was given up. Their
	// leases remain valid.
	GivenUp []int
}

// Settle settles each delivery that is still leased under its item's claim, even if the lease has expired. It ignores
// the other items and reports them as not Held. Held is also false if an earlier item settled the same delivery, if the
// outcome is unknown, or if the item is in Early or GivenUp; see [Settled].
//
// The batch may be in any order, though ascending order is fastest. Consecutive items with the same claim and outcome
// cost little more than a single item.
func (l *Ledger) Settle(batch []Settlement) Settled {
	order := sortBatch(len(batch), func(i int) int64 { return batch[i].Sequence })
	early := l.findEarly(batch, order) // must run before the ledger changes
	s := settler{
		editor: l.runs.newEditor(),
		batch:  withoutOutcomes(batch, early),
		order:  order,
		result: Settled{Held: make([]bool, len(batch)), Early: early},
	}
	for position := 0; position < len(batch); {
		position = s.settleFrom(position)
	}
	s.editor.close()
	return s.result
}

// withoutOutcomes returns the batch with the outcomes at the given indexes cleared, so that Settle ignores those items.
// It doesn't modify the caller's slice.
func withoutOutcomes(batch []Settlement, indexes []int) []Settlement {
	if len(indexes) == 0 {
		return batch
	}
	batch = slices.Clone(batch)
	for _, i := range indexes {
		batch[i].Outcome = noOutcome
	}
	return batch
}

type settler struct {
	editor editor
	batch  []Settlement
	order  batchOrder // the editor only moves forward, so items are processed in sequence order
	result Settled
}

// settleFrom settles the item at the given position in s.order, together with any following items that settle
// consecutive events of the same run in the same way. It returns the position of the first item that it did not
// process.
func (s *settler) settleFrom(position int) (next int) {
	index := s.order.indexAt(position)
	first := &s.batch[index]
	if !first.Outcome.isKnown() || !s.editor.seekLease(first.Ref) {
		return position + 1
	}
	if first.Outcome == Ack && s.editor.current.isGivenUpUnder(first.Claim) {
		s.result.GivenUp = append(s.result.GivenUp, index)
		return position + 1
	}
	s.result.Held[index] = true
	last := first.Sequence
	for next = position + 1; next < len(s.batch); next++ {
		index = s.order.indexAt(next)
		item := &s.batch[index]
		if item.Sequence == last {
			continue // a duplicate; the first item wins
		}
		isNextInRun := item.Sequence == last+1 && last < s.editor.current.To
		if !isNextInRun || !item.hasSameEffect(first) {
			break
		}
		s.result.Held[index] = true
		last++
	}
	s.applyOutcome(first, last)
	return next
}

// hasSameEffect reports whether two settlements would change the events of one run in the same way.
func (a *Settlement) hasSameEffect(b *Settlement) bool {
	return a.Claim == b.Claim && a.Outcome == b.Outcome && a.NotBefore == b.NotBefore && a.Reason == b.Reason && a.Continues == b.Continues
}

// applyOutcome settles the editor's current run up to and including last. The order of the cases matters.
func (s *settler) applyOutcome(item *Settlement, last int64) {
	e := &s.editor
	run := &e.current
	failedAttempts := run.Attempt - 1
	switch {
	case item.Outcome == Ack:
		e.dropThrough(last)
	case run.IsGivenUp():
		s.reject(last, ReasonGivenUp)
	case item.Outcome == Release && item.Continues:
		e.replaceThrough(last, Run{State: Available, Attempt: failedAttempts, At: item.NotBefore, Reason: item.Reason})
	case item.Outcome == Release:
		e.replaceThrough(last, Run{State: Available, Attempt: failedAttempts, At: item.NotBefore, Reason: run.Reason, Strikes: run.Strikes})
	case item.Outcome == Nack:
		e.replaceThrough(last, Run{State: Available, Attempt: run.Attempt, At: item.NotBefore, Reason: item.Reason})
	default: // Reject
		s.reject(last, item.Reason)
	}
}

// reject dead-letters the editor's current run up to and including last.
func (s *settler) reject(last int64, reason string) {
	run := &s.editor.current
	s.result.Dead = appendDead(s.result.Dead, Dead{From: run.From, To: last, Attempts: run.Attempt, Reason: reason})
	s.editor.dropThrough(last)
}

// seekLease moves to ref's event and performs the fencing check: it reports whether the event is still leased under
// ref.Claim.
func (e *editor) seekLease(ref Ref) bool {
	if !e.seek(ref.Sequence) {
		return false
	}
	return e.current.isLeasedUnder(ref.Claim) || e.current.isGivenUpUnder(ref.Claim)
}

func (r *Run) isLeasedUnder(claim uint64) bool { return r.State == Leased && r.Claim == claim }
