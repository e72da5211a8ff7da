package delivery

import (
	"sync"
	"sync/atomic"
)

// This file detects when a partition's log has become shorter, as after a failover that lost commits, so that the
// consumer can warn about it. The process remembers the highest last sequence that its fetches have seen, and compares
// every read with that.
//
// Since a process's calls overlap, a lower sequence might just be a late reply to an earlier read. A logical clock
// tells the two cases apart:
//
//	tick 7: a read starts    tick 8: another read finds the end at 100    the first read returns 90: it was slow
//	tick 8: a read finds the end at 100    tick 9: a read starts          it returns 90: the log is shorter
//
// For this to work, take the tick before sending the read. TestShorterLogIsReportedOnce checks the report.

// A tick is a logical time. Ticks start at 1, because the ledger cache uses 0 for "never".
type tick uint64

type logicalClock struct{ ticks atomic.Uint64 }

func (c *logicalClock) nextTick() tick { return tick(c.ticks.Add(1)) }

// logEnd is the end of a partition's log, as far as this process's fetches know.
type logEnd struct {
	mu       sync.Mutex
	sequence int64
	foundAt  tick
}

func (e *logEnd) highest() int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.sequence
}

// noteEnd records the last sequence that a read found in a partition, and reports whether the log has become shorter.
// If so, it lowers the remembered end, which missing.go relies on to report each loss only once.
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

// reportIfShorter adds the row's partition to the fetch's report if its log has become shorter.
func (f *fetch) reportIfShorter(r *Row, readBegan tick) {
	if f.noteEnd(r.Partition, r.Last, readBegan) {
		f.report.Shortened = append(f.report.Shortened, r.Partition)
	}
}
