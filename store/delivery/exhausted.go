package delivery

// A consumer repeats a fetch at once unless the report says LeavesNothing. On a live stream, a group with a filter would
// then never rest, because each fetch finds another event to skip. This file finds out whether a fetch has exhausted its
// partitions. A wrong "no" costs one fetch, while a wrong "yes" leaves events until the next poll.

// partitionsWithWork has the partitions in which another fetch may find something. It is nil if they are not known.
type partitionsWithWork map[int]bool

// listWork returns the partitions of a poll, unless the store has left some out.
func listWork(p *poll) partitionsWithWork {
	if p.More && len(p.Rows) < len(p.query.Partitions) {
		return nil
	}
	withWork := make(partitionsWithWork, len(p.Rows))
	for i := range p.Rows {
		withWork[p.Rows[i].Partition] = true
	}
	return withWork
}

// noteExhausted takes the claims that a step has written.
func (f *fetch) noteExhausted(written []*claim) {
	for _, c := range written {
		if c.isExhausted {
			delete(f.withWork, c.Partition)
		}
	}
}

func (f *fetch) leavesNothing() bool {
	return f.withWork != nil && len(f.withWork) == 0 && !f.wantsSuspect()
}
