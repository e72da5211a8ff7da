package delivery

import (
	"time"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file finds out whether other processes compete for a group's ledgers. A process that is alone writes a ledger
// fastest from its cache, with a swap. Among twenty processes, the cache is always stale, and they make each other's
// swaps fail. There are two levels:
//
//	level      sign                                           effect
//	shared     others have moved the cursor, or have leases   the consumer makes fewer and larger calls (FetchReport.IsShared)
//	contended  it is shared, and a lock has taken long        calls lock at once, one partition at a time (isContended)
//
// A store that cannot swap (f.swapper is nil) is not across a network, so it reaches neither level.
//
// The file also reports when a backlog is nearly done (FetchReport.IsNearEnd), so that one process does not prefetch all that is left.
//
// Every rule here is only for speed, so a wrong guess must never change what is stored. TestSimulatedFleet measures them.

// reportSharing adds signs of other processes to the fetch's report, after a claim (the part of a fetch in one partition) is stored. If this process
// left the cursor at 500, and the claim found it at 800, then another one fetches there, too. Consumer names are not enough: two clients may share one.
func (f *fetch) reportSharing(c *claim) {
	if f.swapper == nil {
		return
	}
	expectedCursor := f.partitions[c.Partition].ownCursor.Swap(c.cursorAfter)
	isFirstClaim := expectedCursor == 0
	if isFirstClaim {
		expectedCursor = c.frontierBefore // the committed offset; if the cursor is beyond it, others have left unfinished events
	}
	f.report.IsShared = f.report.IsShared || c.cursorBefore > expectedCursor || c.open.othersHaveLeases
	f.report.IsNearEnd = c.open.isNearEnd
	f.isShared.Store(f.report.IsShared)
}

// openEvents describes the open (unfinished) events of a ledger after a claim that has leased none beyond the cursor, as during a replay.
type openEvents struct {
	othersHaveLeases bool // the cursor stands still, so only this shows other processes
	// isNearEnd says that only a few events are left. Other processes have probably given them back, so this one should not prefetch them.
	isNearEnd bool
}

// With fewer due events than this, the backlog is near its end. TestHoardIsGivenBackUnderContention needs FetchReport.IsNearEnd.
const nearEndEvents = 200

// describeOpenEvents returns the zero value for a claim that has moved the cursor, or has changed nothing.
func (f *fetch) describeOpenEvents(s *step, c *claim) (open openEvents) {
	tookOnlyOpenEvents := c.claimed.Changed() && c.cursorAfter <= c.cursorBefore
	if f.swapper == nil || !tookOnlyOpenEvents {
		return openEvents{}
	}
	now := s.now.UnixMicro()
	var due int64
	for run := range c.Ledger.All() { // a run is a range of events in the same state; At is when it is due, or its lease ends
		if run.At <= now {
			due += run.To - run.From + 1
		} else if run.State == ledger.Leased && run.Consumer != f.request.Consumer {
			open.othersHaveLeases = true
		}
	}
	// If the group orders or limits events by key, they are released all the time because their key is busy. Then the prefetch must stay: a
	// backlog would take up to twice as long without it. TestNearEndIsReportedOnlyWithoutKeys keeps this.
	keysReturnEvents := s.config.settings.NeedsKeys()
	hasNewEvents := c.cursorAfter < c.Last
	open.isNearEnd = !keysReturnEvents && !hasNewEvents && due < nearEndEvents
	return open
}

// After a wait for a lock of more than longLockWait, a shared group is contended for minContendedTime plus contendedTimeFactor times the wait. A short
// wait does not end that, because it may have been in another partition. TestSimulatedFleet/no_swaps_under_contention needs these.
const (
	longLockWait        = 100 * time.Millisecond
	minContendedTime    = time.Second
	contendedTimeFactor = 4
	maxContendedTime    = 30 * time.Second
)

// noteLockWait notes that a call has got the locks for which it asked at that time. While many processes wait, a swap cannot succeed: each of them
// changes the ledger. On some databases it would even wait in the same queue first.
func (m *memory) noteLockWait(asked time.Time) {
	now := m.options.Clock.Now()
	waited := now.Sub(asked)
	if waited > longLockWait && m.isShared.Load() { // without other processes, a long wait is only latency, or a call of this process
		until := now.Add(min(minContendedTime+contendedTimeFactor*waited, maxContendedTime))
		m.contendedUntil.Store(max(until.UnixMicro(), m.contendedUntil.Load()))
	}
}

// isContended reports whether this process has recently waited long for a ledger, behind other processes.
func (m *memory) isContended() bool {
	until := m.contendedUntil.Load()
	wasEverContended := until != 0 // most groups never are, and need not read the clock
	return wasEverContended && m.options.Clock.Now().UnixMicro() < until
}
