package redisstore

// This file tells the consumer what a fetch has left, which decides whether it fetches again at once, and how much it
// prefetches.

// backlogEvents is how many events a fetch must leave for that to be a backlog, rather than a burst that idle processes
// are about to take.
const backlogEvents = 200

// leftOver describes the partitions that a fetch is done with.
type leftOver struct {
	visited   int   // their number
	newEvents int64 // that the group has not reached in them
	// end is where the current partition ended when the fetch reached it. Later events have their own notification, and
	// counting them would keep a group on a live stream fetching forever.
	end int64
	// hasWaiting is true if the fetch has met retries or queued events. The script does not say how many of them it leaves.
	hasWaiting bool
}

// noteReply takes each reply of fetch.lua, which runs several times in one partition if the group has a filter.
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

// reportLeftOver completes the report of a fetch from so many partitions.
func (f *fetch) reportLeftOver(partitions int) {
	if f.left.hasWaiting || f.request.Turns != nil || f.request.Alone {
		return
	}
	f.report.IsCaughtUp = f.left.newEvents < backlogEvents
	isAtEnd := f.left.visited == partitions && f.left.newEvents == 0 && !f.isFull() && !f.report.KeyWaits
	f.report.LeavesNothing = isAtEnd && !f.options.WithoutBlockingReads // only a notification would end the wait
}
