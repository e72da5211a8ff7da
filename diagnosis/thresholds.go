package diagnosis

import "time"

// Several rules share each of these thresholds. A change can move the verdict, the findings, and what a Reader reads.
const (
	// backlogAge is how long events must wait to be a backlog.
	backlogAge = 5 * time.Second
	// stuckAge is how old events must be before a group that finishes none counts as stuck.
	stuckAge = 30 * time.Second
	// normalAge is how long an event may wait for a process to start, or for a retry to succeed.
	normalAge = time.Minute
	// quietTime is how long a group with overdue work may go without progress.
	quietTime = 3 * time.Minute
	// overdueAge is how long work may wait.
	overdueAge = 5 * time.Minute
	// oldAge is the age from which an event needs attention if nothing else is known.
	oldAge = time.Hour
	// recently is how long a dead letter is news.
	recently = 24 * time.Hour

	// fewEvents is the number of events up to which trouble concerns single ones, and below which a trend is chance.
	fewEvents = 10
	// nextToNone is how many events must be left behind for each success.
	nextToNone = 20
	// An event keeps failing after severalAttempts, or if its next attempt is longWait away. A healthy group has single failures all the time.
	severalAttempts = 3
	longWait        = 10 * time.Second
)
