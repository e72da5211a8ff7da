package waiting

import "github.com/rheo-go/rheo/store/ledger"

// An autoscaler needs to know whether parked events are waiting for their keys or for a free handler. In the ledger,
// 10,000 events for one busy key look the same as 50 events for each of 200 idle keys, and reading the rows for every
// count would be too expensive, especially in a SQL view. A fetch reads the next keys' rows anyway, so it records the
// answer in the ledger's summary of the rows.
//
// The summary has no field for this, but its Due is always allowed to be too early. A fetch that finds idle keys
// therefore marks Due by storing it in seconds, which makes it far smaller than any real queue position (position.go).
//
// The mark affects only the counts, which storetest's idleKeysAreClaimable checks.

// The range of a marked Due is part of the stored format. storekit's splitWaiting and mysqlstore's rheo_lag duplicate
// it.
const (
	firstMarkedDue = 1 << 29 // in 1987
	lastMarkedDue  = 1 << 33 // in 2242

	positionsPerSecond = 1_000_000 / microsecondsPerPosition
)

func isMarked(due int64) bool { return firstMarkedDue <= due && due <= lastMarkedDue }

// removeMark converts a marked Due back to a queue position, which may be up to a second earlier than the original.
func removeMark(due int64) int64 {
	if isMarked(due) {
		return due * positionsPerSecond
	}
	return due
}

// markIdleKeys stores Due in seconds to signal idle keys. It does so only if the rows are due and include a backlog,
// rather than just retries and deferred events.
func markIdleKeys(rows ledger.Rows, now int64) ledger.Rows {
	position := removeMark(rows.Due)
	if position > lastPosition {
		position = positionAt(position)
	}
	seconds := position / positionsPerSecond
	if rows.Due <= now && rows.Count > rows.Failed+rows.PutOff && isMarked(seconds) {
		rows.Due = seconds
	}
	return rows
}

// minPiledUpKeys is how many keys must become idle between two fetches before we conclude that no handler was free to
// take them.
const minPiledUpKeys = 4

// findsIdleKeys reports whether an additional process would find work among the parked events. Call it after
// loadShares, passing the lanes (per-key queues) that could supply events before that call.
//
// There is certainly work if this fetch leaves events that it could have leased. However, a consumer with fast handlers
// can prefetch events for every key while handling only a few at a time. We recognize such a consumer because idle keys
// pile up between its fetches, whereas a consumer with free handlers fetches as soon as a key is free.
func (f *fetch) findsIdleKeys(lanes []dueLane, perKey int64, hasBusyKey bool) bool {
	loaded := make(map[int64]int64)
	for i := range f.loaded {
		loaded[f.loaded[i].Lane] += f.loaded[i].len()
	}
	piledUp := 0
	for _, d := range lanes {
		isServed := loaded[d.id] > 0
		if d.wasClosed || isServed && f.lanes[d.id].isKnownToWait(f.now) {
			continue // the key is rate limited or has no backlog
		}
		isOrdered := f.summary.InOrder && d.id != laneWithoutKey
		if !isServed || !isOrdered && loaded[d.id] < min(d.room, perKey) {
			return true
		}
		piledUp++
	}
	return hasBusyKey && piledUp >= minPiledUpKeys
}

// wasClosed reports whether a key had to wait, for example for a rate limit, since it was last served.
func (f *fetch) wasClosed(head Row) bool {
	if l, ok := f.lanes[head.Lane]; ok {
		head = l.storedHead
	}
	return head.isClosed(lastPosition)
}
