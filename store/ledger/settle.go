package ledger

import (
	"slices"
	"strconv"
)

// To settle an event is to end its lease with an outcome. A settlement names a claim, and counts only if the event is
// still leased under it. That keeps out a consumer that has lost its lease:
//
//	A leases event 7 with claim 5, and hangs
//	the lease expires, and B leases event 7 with claim 9
//	A acknowledges 7 with claim 5: the lease is lost, and nothing changes
//
// An editor (edit.go) walks through the runs. To finish events, it drops them from the current run. Strikes count
// against an event whose lease has expired, to find poison messages (strikes.go).
//
// An operator can give up an event that is leased (give_up.go). Then Ack is refused, and any other outcome makes it a dead letter.
//
// A new outcome belongs in applyOutcome and isKnown, and a new field of Settlement in hasSameEffect. Redis and PostgreSQL have the same
// rules in Lua and SQL. TestOperationsAgainstModel compares Settle with a model that settles one event at a time.

// A Ref names a delivery and the claim that has leased it.
type Ref struct {
	Sequence int64
	Claim    uint64
	Alone    bool // the process handles no other event; only Renew uses it
}

// An Outcome is how a delivery is settled.
type Outcome uint8

const (
	// Ack ends the delivery: the event was handled.
	Ack Outcome = iota + 1
	// Nack makes the event available again at NotBefore. On the last attempt, it rejects the event. Nack clears the
	// strikes, because the process survived.
	Nack
	// Reject ends the delivery: the event is a dead letter.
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
	NotBefore int64  // Nack and Release; 0 is at once
	Reason    string // Nack and Reject
	After     int64  // an earlier event that must be finished first, or 0; Release ignores it, unless Continues is set
	Continues bool   // Release only: the handler has done a part of its work. Reason replaces the stored one, and the strikes are cleared
}

// Settled is the result of a batch of settlements.
type Settled struct {
	Held []bool // for each item in the batch, whether it still held its lease and was settled; unrelated to circuit breaker holds
	Dead []Dead // ascending; neighbours with the same attempts and reason are one entry
	// Early lists the indexes of the items that had no effect because their After event is unfinished. Their leases
	// remain valid.
	Early []int
	// GivenUp lists the indexes of the acknowledgements that had no effect because their event was given up. Their
	// leases remain valid.
	GivenUp []int
}

// Settle settles each delivery that is still leased under the claim of its item, even if the lease has expired. It ignores the
// other items, and their Held is false. Held is also false if an earlier item has settled the delivery, if the outcome is unknown,
// or if the item is in Early or GivenUp; see [Settled].
//
// A Nack of attempt maxAttempts or above rejects, with the same reason; if
// maxAttempts is below 1 there is no bound.
//
// The batch may be in any order, and is fastest ascending. Items next to each
// other with the same claim and outcome cost little more than one.
func (l *Ledger) Settle(batch []Settlement, maxAttempts int) Settled {
	order := sortBatch(len(batch), func(i int) int64 { return batch[i].Sequence })
	early := l.findEarly(batch, order) // it must see the ledger before any change
	s := settler{
		editor:      l.runs.newEditor(),
		batch:       withoutOutcomes(batch, early),
		order:       order,
		maxAttempts: maxAttempts,
		result:      Settled{Held: make([]bool, len(batch)), Early: early},
	}
	for position := 0; position < len(batch); {
		position = s.settleFrom(position)
	}
	s.editor.close()
	return s.result
}

// withoutOutcomes returns a batch in which the items with these indexes have no known outcome, so that Settle ignores them.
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

// A settler is the working state of one call of Settle.
type settler struct {
	editor      editor
	batch       []Settlement
	order       batchOrder // the editor only moves forward, so the items are taken by ascending sequence
	maxAttempts int
	result      Settled
}

// settleFrom settles the item at a position of the order. If the next items settle the next sequences of the same run in
// the same way, it settles them in the same edit. It returns the position at which to go on.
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
			continue // the batch has this event twice, and the first item settles it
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

// hasSameEffect reports whether two settlements do the same to events of one run.
func (a *Settlement) hasSameEffect(b *Settlement) bool {
	return a.Claim == b.Claim && a.Outcome == b.Outcome && a.NotBefore == b.NotBefore && a.Reason == b.Reason && a.Continues == b.Continues
}

// applyOutcome settles the editor's current run up to and including last. The first case that fits counts.
func (s *settler) applyOutcome(item *Settlement, last int64) {
	e := &s.editor
	run := &e.current
	attemptGivenBack := run.Attempt - 1
	switch {
	case item.Outcome == Ack:
		e.dropThrough(last)
	case run.IsGivenUp():
		s.reject(last, ReasonGivenUp)
	case item.Outcome == Release && item.Continues:
		e.replaceThrough(last, Run{State: Available, Attempt: attemptGivenBack, At: item.NotBefore, Reason: item.Reason})
	case item.Outcome == Release:
		e.replaceThrough(last, Run{State: Available, Attempt: attemptGivenBack, At: item.NotBefore, Reason: run.Reason, Strikes: run.Strikes})
	case item.Outcome == Nack && hasAttemptsLeft(run, s.maxAttempts):
		e.replaceThrough(last, Run{State: Available, Attempt: run.Attempt, At: item.NotBefore, Reason: item.Reason})
	default: // Reject, or Nack of the last attempt
		s.reject(last, item.Reason)
	}
}

// reject makes dead letters of the editor's current run, up to and including last.
func (s *settler) reject(last int64, reason string) {
	run := &s.editor.current
	s.result.Dead = appendDead(s.result.Dead, Dead{From: run.From, To: last, Attempts: run.Attempt, Reason: reason})
	s.editor.dropThrough(last)
}

// seekLease moves to the event of ref, and reports whether it is still leased under the claim of ref. That is the fencing.
func (e *editor) seekLease(ref Ref) bool {
	if !e.seek(ref.Sequence) {
		return false
	}
	return e.current.isLeasedUnder(ref.Claim) || e.current.isGivenUpUnder(ref.Claim)
}

func (r *Run) isLeasedUnder(claim uint64) bool { return r.State == Leased && r.Claim == claim }
