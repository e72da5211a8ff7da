package waiting

import "github.com/rheo-go/rheo/store/ledger"

// An autoscaler needs to know whether parked events are waiting for their keys or for a handler. Ten thousand events of
// one busy key look the same in a ledger as fifty events for each of 200 idle keys, and to read the lanes for every
// count would be too expensive, especially in a SQL view. A fetch reads the next lanes anyway, so it leaves its answer
// in the ledger's summary of the rows.
//
// The summary has no field for the answer, but its Due may always be too early. If the fetch has found idle keys, it
// therefore stores Due in seconds, which makes the number far smaller than any real position. A process of an earlier
// release reads that number as a position that is due, and drops the mark with its next fetch.
//
// The mark affects only the counts. The case idleKeysAreClaimable of package storetest checks them.

// These bounds of a marked Due are stored. splitWaiting of storekit, count_ledger.sql of pgstore and rheo_lag of
// mysqlstore have them, too.
const (
	firstMarkedDue = 1 << 29 // in 1987
	lastMarkedDue  = 1 << 33 // in 2242

	positionsPerSecond = 1_000_000 / microsecondsPerPosition
)

func isMarked(due int64) bool { return firstMarkedDue <= due && due <= lastMarkedDue }

// removeMark returns a Due without the mark. A position comes back up to a second earlier than it was.
func removeMark(due int64) int64 {
	if isMarked(due) {
		return due * positionsPerSecond
	}
	return due
}

// markIdleKeys marks a summary whose Due has come, unless all its rows are retries or deferred events.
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

// minPiledUpKeys is how many keys must have become idle between two fetches to show that nobody was waiting for them.
const minPiledUpKeys = 4

// findsIdleKeys reports whether another process would find work in the lanes. Call it after loadShares, with the lanes
// that had room before.
//
// That is certain if the fetch leaves a lane with room. But a consumer with fast handlers can prefetch events of all
// keys, although it handles only a few at a time. Such a consumer lets idle keys pile up until its next fetch, whereas
// a consumer with free handlers fetches as soon as a key is free.
func (f *fetch) findsIdleKeys(lanes []dueLane, perKey int64, hasBusyKey bool) bool {
	loaded := make(map[int64]int64)
	for i := range f.loaded {
		loaded[f.loaded[i].Lane] += f.loaded[i].len()
	}
	piledUp := 0
	for _, d := range lanes {
		isServed := loaded[d.id] > 0
		if d.wasClosed || isServed && f.lanes[d.id].isKnownToWait(f.now) {
			continue // the key's rate is the limit, or the key has no backlog
		}
		isOrdered := f.summary.InOrder && d.id != laneWithoutKey
		if !isServed || !isOrdered && loaded[d.id] < min(d.room, perKey) {
			return true
		}
		piledUp++
	}
	return hasBusyKey && piledUp >= minPiledUpKeys
}

// wasClosed reports whether the lane of a due head has been closed since it was last served.
func (f *fetch) wasClosed(head Row) bool {
	if l, ok := f.lanes[head.Lane]; ok {
		head = l.storedHead
	}
	return head.isClosed(lastPosition)
}
