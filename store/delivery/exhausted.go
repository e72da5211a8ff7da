package delivery

// A consumer fetches again immediately unless the report says LeavesNothing. Without that flag, a filtered group on a
// busy stream would never rest, because each fetch would find one more event to skip. This file works out whether a
// fetch has exhausted its partitions. When in doubt, say no: that costs one extra fetch, whereas a wrong yes delays
// events until the next poll.

// partitionsWithWork is the set of partitions in which another fetch might find something, or nil if we don't know.
type partitionsWithWork map[int]bool

// listWork returns the partitions that a poll found work in, or nil if the store cut its reply short.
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

// noteFreshRead sets withWork from the ledgers that a step read, provided that the read covered all of the fetch's
// partitions.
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

// noteExhausted removes the partitions that the written claims have exhausted from withWork.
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
