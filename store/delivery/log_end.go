package delivery

import (
	"sync"
	"sync/atomic"
)

// This file notices that the log of a partition has become shorter, as after a failover that has lost commits. A fetch reports that, so that
// the consumer can warn. The process remembers the highest last sequence that its fetches have read, and compares each read with it.
//
// Calls of one process overlap, so a lower sequence may only be the late answer to an early read. Ticks tell the two cases apart:
//
//	tick 7: a read begins    tick 8: another read finds the end at 100    the first read returns 90: it was slow
//	tick 8: a read finds the end at 100    tick 9: a read begins          it returns 90: the log is shorter
//
// So take the tick before you send the read. TestShorterLogIsReportedOnce checks the report.

// tick counts from 1. The cache of ledgers compares ticks, too, and takes 0 for "never".
type tick uint64

type logicalClock struct{ ticks atomic.Uint64 }

func (c *logicalClock) nextTick() tick { return tick(c.ticks.Add(1)) }

// logEnd is the end of a partition's log, as far as the fetches of this process have seen it.
type logEnd struct {
	mu       sync.Mutex
	sequence int64
	foundAt  tick
}

// highest returns the remembered end. fetch_cached.go uses it to decide whether a partition needs a poll.
func (e *logEnd) highest() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.sequence
}

// noteEnd notes the last sequence of a partition, as a read has returned it, and reports whether the log has become shorter.
// If so, it lowers the remembered end. missing.go relies on that, so that a loss is reported only once.
func (m *memory) noteEnd(partition int, last int64, readBegan tick) (isShorter bool) {
	e := &m.partitions[partition].end
	e.mu.Lock()
	defer e.mu.Unlock()
	isShorter = last < e.sequence && e.foundAt < readBegan
	if isShorter || last > e.sequence {
		e.sequence = last
		e.foundAt = m.nextTick()
	}
	return isShorter
}

// reportIfShorter notes the end of the row's partition, and adds the partition to the fetch's report if it has become shorter.
func (f *fetch) reportIfShorter(r *Row, readBegan tick) {
	if f.noteEnd(r.Partition, r.Last, readBegan) {
		f.report.Shortened = append(f.report.Shortened, r.Partition)
	}
}
