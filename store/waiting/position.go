package waiting

// Fetches serve lanes by the Turn of their heads. If that were always a time, a lane that was served at 10:00 would
// wait after the clock was set back to 09:55, although its events wait for nothing. So a lane that is not closed, and
// whose head has no due time, gets a position in place of a time. A position is far below each time, so the lane is
// always due.
//
// A position is derived from the time at which the lane has joined the line. That needs no stored counter, and lets a
// fetch merge positions with due times, so that neither kind of lane starves the other.

// These are stored. splitWaiting of storekit, count_ledger.sql of pgstore and rheo_lag of mysqlstore have them, too.
const (
	microsecondsPerPosition = 16
	lastPosition            = 1 << 48 // as a time, it is in 1978; as a position, in 2112
)

// positionAt returns the position of a lane that joins the line at a time.
func positionAt(now int64) int64 { return max(now/microsecondsPerPosition, earliestTurn) }

// findSortKey returns the number by which a turn is served, the lowest first. A position beyond the present one is from
// before the clock was set back, so its lane has waited longest.
func findSortKey(turn, now int64) int64 {
	switch {
	case turn > lastPosition:
		return positionAt(turn)
	case turn > positionAt(now):
		return turn - lastPosition
	}
	return turn
}
