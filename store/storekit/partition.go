package storekit

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file computes GroupInfo's figures from a ledger. Suppose that
// a partition ends at 5000, the frontier (the committed offset) is 4000, the cursor is 4500, and 101 events up to the
// cursor are unfinished. Lag is then 1000, and Unfinished is 601: those 101 plus the 500 events after the cursor.
//
// mysqlstore's rheo_lag view duplicates these calculations.
// TestLagViewHasTheCountsOfInfo checks that they agree.

// PartitionInfo describes the progress recorded in a ledger, given the partition's first and last sequence numbers.
// If Lag is non-zero, the caller must set OldestUnfinished to the timestamp of the event after Frontier, taken from
// the log or from a retained copy.
func PartitionInfo(partition int, l *ledger.Ledger, first, last int64, maxRuns int, now time.Time) rheo.PartitionInfo {
	if maxRuns == 0 {
		maxRuns = ledger.DefaultMaxRuns
	}
	counts := l.Count(now.UnixMicro())
	missed := max(0, first-1-l.Cursor()) // trimmed before the group read them; the next fetch skips them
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

// splitWaiting fills in the per-state counts that add up to Unfinished. It does not know the events' keys, so it marks
// uncertain counts as Estimated, and the client corrects them according to the group's ordering.
//
// For the events that are parked in waiting rows, the ledger knows only when the earliest one is due. If that time has
// only just passed, perhaps just one event in a million is due, so we count one. If it passed long ago, consumers are
// not keeping up with the rows, so we count them all as ready. If the last fetch found idle keys, the rows without a
// delay are waiting for a handler, whatever the ordering is.
func splitWaiting(info *rheo.PartitionInfo, l *ledger.Ledger, now time.Time) {
	const (
		overdue = 10 * time.Second
		// Copied from waiting/position.go. A Due of up to lastPosition means that the rows have no delay, and is the
		// time at which they were queued, in units of 16 microseconds.
		microsecondsPerPosition = 16
		lastPosition            = 1 << 48
		// Copied from waiting/idle_keys.go. A Due between these bounds is in seconds, and means that the last fetch
		// found idle keys with a backlog.
		firstMarkedDue, lastMarkedDue = 1 << 29, 1 << 33
	)
	rows := l.Rows()
	dueSince := rows.Due
	hasIdleKeys := firstMarkedDue <= rows.Due && rows.Due <= lastMarkedDue
	if hasIdleKeys {
		dueSince *= time.Second.Microseconds()
	} else if dueSince <= lastPosition {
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
	if !hasIdleKeys {
		info.WaitingForKey = rows.Count - dueRows - info.WaitingForTime
	}
	info.EstimatedByKey = hasIdleKeys
	for run := range l.All() {
		if run.State == ledger.Available && run.At > now.UnixMicro() {
			info.WaitingForTime += run.To - run.From + 1
		}
	}
	info.Ready = info.Retrying - info.WaitingForTime - info.WaitingForKey
	info.NotReached = info.Unfinished - info.InFlight - info.Retrying
	info.Estimated = info.Behind > 0 || dueRows > 0
}

// BlockedByRetries is the value of PartitionInfo.Blocked when a group receives no new events because too many earlier
// ones are unfinished.
const BlockedByRetries = "too many events wait for a retry or are in flight; new ones follow when some of them are finished"
