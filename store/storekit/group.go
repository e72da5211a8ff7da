package storekit

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file has the settings of a group in the form that fetches need, and computes the figures of GroupInfo from a
// ledger. For example, a partition ends at 5000, the frontier is 4000 and the cursor 4500, and 101 events are open.
// Then Lag is 1000, and Unfinished is 601: the 500 new events and the 101 open ones.
//
// The SQL views of the lag repeat these figures: count_ledger.sql of pgstore, and rheo_lag of mysqlstore.
// TestLagViewHasTheCountsOfInfo compares them.

// Group contains the group settings that this package's plans need.
type Group struct {
	Name        string
	Partitions  int // the stream's partition count
	MaxAttempts int
	Ordered     bool // the events of each partition are handled in order
	KeyOrdered  bool // the events of each key are handled in order
	MaxPerKey   int  // the maximum number of leases per key; 0 means no limit
	MaxRuns     int  // the largest number of runs in a ledger; 0 means ledger.DefaultMaxRuns
}

// NewGroup returns the settings for a group whose stream has the given number of partitions.
func NewGroup(name string, partitions int, c rheo.GroupConfig) Group {
	return Group{
		Name:        name,
		Partitions:  partitions,
		MaxAttempts: c.MaxAttempts,
		Ordered:     c.Ordering == rheo.OrderingPartition,
		KeyOrdered:  c.Ordering == rheo.OrderingKey,
		MaxPerKey:   c.MaxPerKey,
		MaxRuns:     ledger.DefaultMaxRuns,
	}
}

// NeedsKeys reports whether a fetch must know the keys of the events.
func (g *Group) NeedsKeys() bool { return g.KeyOrdered || g.MaxPerKey > 0 }

// PartitionInfo describes the progress recorded in a ledger, given the partition's first and last sequence numbers.
// If Lag is non-zero, the caller must set OldestUnfinished to the timestamp of the event after Frontier, taken from
// the log or from a retained copy.
func PartitionInfo(partition int, l *ledger.Ledger, first, last int64, maxRuns int, now time.Time) rheo.PartitionInfo {
	if maxRuns == 0 {
		maxRuns = ledger.DefaultMaxRuns
	}
	counts := l.Count(now.UnixMicro())
	missed := max(0, first-1-l.Cursor()) // the next fetch will skip them
	frontier := l.Frontier()
	if l.Len() == 0 && l.Rows().Count == 0 {
		frontier += missed
	}
	info := rheo.PartitionInfo{
		Partition:  partition,
		Frontier:   frontier,
		Last:       last,
		Lag:        max(0, last-frontier), // a group can start after the last event
		Unfinished: max(0, last-l.Cursor()-missed) + counts.InFlight + counts.Waiting,
		InFlight:   counts.InFlight,
		Retrying:   counts.Waiting,
		Behind:     counts.Behind,
		PutOff:     counts.PutOff,
		Missed:     l.Missed() + missed,
	}
	splitWaiting(&info, l, now)
	if l.Len() >= maxRuns {
		info.Blocked = BlockedByRetries
	}
	return info
}

// splitWaiting fills the counts of a partition that add up to Unfinished. It knows no keys, so the client corrects an estimate by the
// ordering of the group.
//
// Of the waiting rows, the ledger knows only when the first one is due. If that time has just come, it may concern one event of a million.
// If it is long past, consumers do not get to the rows, so all of them count as ready.
func splitWaiting(info *rheo.PartitionInfo, l *ledger.Ledger, now time.Time) {
	const (
		overdue = 10 * time.Second
		// Copies from waiting/position.go. A Due up to lastPosition is always due, and says since when in coarser units.
		microsecondsPerPosition = 16
		lastPosition            = 1 << 48
	)
	rows := l.Rows()
	dueSince := rows.Due
	if dueSince <= lastPosition {
		dueSince *= microsecondsPerPosition
	}
	delayedRows := rows.Failed + rows.PutOff
	var dueRows int64
	switch {
	case dueSince <= now.Add(-overdue).UnixMicro():
		dueRows = rows.Count
	case rows.Due <= now.UnixMicro():
		dueRows = 1
	}
	info.WaitingForTime = max(0, delayedRows-dueRows)
	info.WaitingForKey = rows.Count - dueRows - info.WaitingForTime
	for run := range l.All() {
		if run.State == ledger.Available && run.At > now.UnixMicro() {
			info.WaitingForTime += run.To - run.From + 1
		}
	}
	info.Ready = info.Retrying - info.WaitingForTime - info.WaitingForKey
	info.NotReached = info.Unfinished - info.InFlight - info.Retrying
	info.Estimated = info.Behind > 0 || dueRows > 0
}

// BlockedByRetries is the text of PartitionInfo.Blocked if a group gets no new events because too many of the earlier ones are
// not finished.
const BlockedByRetries = "too many events wait for a retry or are in flight; new ones follow when some of them are finished"

// SumPartitions fills in a group's totals from its partitions.
func SumPartitions(info *rheo.GroupInfo) {
	for i := range info.Partitions {
		p := &info.Partitions[i]
		info.Lag += p.Lag
		info.Unfinished += p.Unfinished
		info.InFlight += p.InFlight
		info.Retrying += p.Retrying
		info.Behind += p.Behind
		info.PutOff += p.PutOff
		info.Missed += p.Missed
		if oldest := p.OldestUnfinished; !oldest.IsZero() && (info.OldestUnfinished.IsZero() || oldest.Before(info.OldestUnfinished)) {
			info.OldestUnfinished = oldest
		}
	}
}
