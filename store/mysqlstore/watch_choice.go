package mysqlstore

import "time"

// A single busy stream makes the watcher poll every 10 ms. If every poll read all streams, a process with 2,000
// per-tenant streams would read 200,000 of them per second. Each poll therefore covers the busy streams and a rotating
// subset of the rest.

const (
	// busyTime is how long a stream counts as busy after a change.
	busyTime = time.Second
	// minStreamsPerPoll is the minimum size of the rotating subset, so a process with up to ten streams always polls
	// them all.
	minStreamsPerPoll = 10
)

// streamChooser picks the streams for each poll. The zero value is ready to use.
type streamChooser struct {
	busyUntil map[string]time.Time
	next      int // the index at which the next subset starts
}

func (c *streamChooser) noteChange(stream string, now time.Time) {
	if c.busyUntil == nil {
		c.busyUntil = make(map[string]time.Time)
	}
	c.busyUntil[stream] = now.Add(busyTime)
}

// choose returns the busy streams plus the next share of streams, which must be sorted. With a share of 0.1, ten polls
// cover every stream.
func (c *streamChooser) choose(streams []string, share float64, now time.Time) (chosen []string) {
	count := max(minStreamsPerPoll, int(share*float64(len(streams)))+1)
	first := c.next % len(streams)
	c.next = first + count
	for i, name := range streams {
		isNext := (i-first+len(streams))%len(streams) < count
		if isNext || now.Before(c.busyUntil[name]) {
			chosen = append(chosen, name)
		} else {
			delete(c.busyUntil, name)
		}
	}
	return chosen
}
