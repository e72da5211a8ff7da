package ledger

// A renewal extends leases so that other consumers don't take events that are still being handled. A consumer renews
// all of its leases in one call. Since neighbouring events in the same state form one run, renewing the 100 leases of a
// fetch usually changes a single run.
//
// A renewal must never revive a lease that another claim has taken over. seekLease (settle.go) checks this, and
// TestExpiredLeaseMayBeRenewedUntilItIsTaken guards it.

// Renew sets a new expiry on leases, and reports for each ref whether its lease was still valid. Even an expired lease
// stays valid until its event is settled or taken by another claim. Refs may repeat and may be in any order, though
// ascending order is fastest.
//
// A suspect is leased with Alone set while its process handles nothing else. If the ref does not have Alone, the
// process has started other work, so Renew clears the flag and a crash counts less against the event; see [MaxStrikes].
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

type renewal struct {
	editor  editor
	refs    []Ref
	order   batchOrder // the editor only moves forward, so refs are processed in sequence order
	expires int64
	isValid []bool // the result, parallel to refs
}

// renewFrom renews the ref at the given position in r.order, together with any following refs for consecutive events in
// the same run. It returns the position of the first ref that it did not process.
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
		if ref.Sequence == last { // the first ref itself, or a duplicate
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
