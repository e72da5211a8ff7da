package redisstore

// This file reports how much work a fetch left behind. The consumer uses that to decide whether to fetch again at once,
// and how much to prefetch.

// backlogEvents is how many remaining events count as a backlog, as opposed to a burst that idle processes are about to
// take.
const backlogEvents = 200

// leftOver summarizes what remains in the partitions that a fetch has finished with.
type leftOver struct {
	visited   int   // the number of partitions
	newEvents int64 // the events in them that the group hasn't reached
	// end is the current partition's last sequence when the fetch reached it. Later events have their own notification,
	// and counting them would keep a group on a busy stream fetching forever.
	end int64
	// hasWaiting is true if the fetch encountered retries or queued events. The script doesn't report how many remain.
	hasWaiting bool
}

// noteReply records a reply from fetch.lua. A filtered group gets several replies per partition, and isFirst and isLast
// identify the first and the last.
func (l *leftOver) noteReply(r *fetchReply, isFirst, isLast bool) {
	if isFirst {
		l.end = r.last
	}
	if isLast {
		l.visited++
		l.newEvents += max(l.end-r.position, 0)
	}
	if len(r.again) > 0 || len(r.dead) > 0 || r.parkedSoFar > 0 || r.missed > 0 || r.suspectDue {
		l.hasWaiting = true
	}
}

// reportLeftOver sets IsCaughtUp and LeavesNothing in the report. partitions is the total number that the fetch could
// have visited.
func (f *fetch) reportLeftOver(partitions int) {
	if f.left.hasWaiting || f.request.Turns != nil || f.request.Alone {
		return
	}
	f.report.IsCaughtUp = f.left.newEvents < backlogEvents
	isAtEnd := f.left.visited == partitions && f.left.newEvents == 0 && !f.isFull() && !f.report.KeyWaits && !f.report.IsLocked
	// LeavesNothing makes the consumer wait for a notification, which requires blocking reads.
	f.report.LeavesNothing = isAtEnd && !f.options.WithoutBlockingReads
}
