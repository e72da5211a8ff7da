package waiting

// Fetches serve lanes (per-key queues of rows) in the order of their Turn. If a turn were always a time, setting the
// clock back from 10:00 to 09:55 would stall a lane that was served at 10:00, even though its events have nothing to
// wait for. A lane that has no delay of any kind therefore gets a queue position instead. Positions are far smaller
// than any time, so such a lane is always due.
//
// A position is derived from the time at which the lane joined the queue. That avoids a stored counter, and lets a
// fetch interleave positions with due times so that neither kind of lane starves the other.

// These constants are part of the stored format. storekit's splitWaiting and mysqlstore's rheo_lag duplicate them.
const (
	microsecondsPerPosition = 16
	lastPosition            = 1 << 48 // larger turns are times; this value is 1978 as a time and 2112 as a position
)

// positionAt returns the position of a lane that joins the queue at the given time.
func positionAt(now int64) int64 { return max(now/microsecondsPerPosition, earliestTurn) }

// findSortKey puts times and positions on one scale, on which the lowest is served first. A position in the future must
// date from before the clock was set back, so its lane has waited longest.
func findSortKey(turn, now int64) int64 {
	switch {
	case turn > lastPosition:
		return positionAt(turn)
	case turn > positionAt(now):
		return turn - lastPosition
	}
	return turn
}
