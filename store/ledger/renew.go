package ledger

// A renewal extends leases, so that other consumers do not take events whose handler still works. A consumer renews all
// its leases in one call. A Ref names a lease by the event's sequence and the claim. The ledger keeps neighbouring
// events in the same state as one run, so renewing the 100 leases of a fetch usually changes one run.
//
// A renewal must never bring back a lease that another claim has taken. seekLease, in settle.go, makes that check for both files.
// TestExpiredLeaseMayBeRenewedUntilItIsTaken guards it.

// Renew sets the expiry of leases, and reports for each ref whether its lease was valid. A lease is valid until its event is settled
// or another claim takes it, even after it has expired. Refs may repeat and be in any order. Ascending is fastest.
//
// A lease is Alone if its event is a suspect, and the process handles nothing else. If the ref is not Alone,
// the process has begun other work. Renew then clears Alone, so that a crash counts less against the event; see [MaxStrikes].
func (l *Ledger) Renew(refs []Ref, expires int64) []bool {
	r := renewal{
		editor:  l.runs.newEditor(),
		refs:    refs,
		order:   sortBatch(len(refs), func(i int) int64 { return refs[i].Sequence }),
		expires: expires,
		isValid: make([]bool, len(refs)),
	}
	for position := 0; position < len(refs); {
		position = r.renewFrom(position)
	}
	r.editor.close()
	return r.isValid
}

// A renewal is the working state of one call of Renew.
type renewal struct {
	editor  editor // walks through the runs, and changes them; see edit.go
	refs    []Ref
	order   batchOrder // the editor only moves forward, so the refs are taken by ascending sequence
	expires int64
	isValid []bool // the result, by the index in refs
}

// renewFrom renews the ref at a position of the order. If the next refs name the next sequences of the same run, it
// renews them in the same edit. It returns the position at which to go on.
func (r *renewal) renewFrom(position int) (next int) {
	first := r.refs[r.order.indexAt(position)]
	if !r.editor.seekLease(first) {
		return position + 1
	}
	run := r.editor.current
	last := first.Sequence
	for next = position; next < len(r.refs); next++ {
		index := r.order.indexAt(next)
		ref := r.refs[index]
		if ref.Sequence == last { // the first ref itself, or one that repeats an event
			r.isValid[index] = ref.Claim == first.Claim
			continue
		}
		isNextInRun := ref.Sequence == last+1 && last < run.To
		hasSameEffect := ref.Claim == first.Claim && ref.Alone == first.Alone
		if !isNextInRun || !hasSameEffect {
			break
		}
		r.isValid[index] = true
		last++
	}
	run.At = r.expires
	run.Alone = run.Alone && first.Alone
	r.editor.replaceThrough(last, run)
	return next
}
