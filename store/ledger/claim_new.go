package ledger

// OpenNew makes up to c.Max new events available, without a lease. It passes missed and unselected events as [Ledger.Claim] does, and leaves
// open events as they are.
func (l *Ledger) OpenNew(c Claim) Claimed {
	c.Keys = nil
	f := fetch{Claim: c, left: int64(c.Max), onlyOpens: true}
	f.offerNewEvents(l)
	return f.Claimed
}

// openRange makes as many events of the range available as the fetch may still have.
func (f *fetch) openRange(l *Ledger, r Range) {
	count := min(r.To-r.From+1, f.left)
	f.left -= count
	l.cursor = r.From + count - 1
	l.runs.push(&Run{From: r.From, To: l.cursor, State: Available})
}
