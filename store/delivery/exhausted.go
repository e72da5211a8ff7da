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

// noteFreshRead takes a step that has looked for work in these partitions. If they are all that the fetch wants, the step
// tells as much as a poll.
func (f *fetch) noteFreshRead(s *step, partitions []int) {
	hasLeftOut := s.hasMore && len(s.ledgers) < len(partitions)
	if len(partitions) < f.partitionCount || hasLeftOut {
		return
	}
	f.withWork = make(partitionsWithWork, len(s.ledgers))
	for _, c := range s.ledgers {
		f.withWork[c.Partition] = true
	}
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
