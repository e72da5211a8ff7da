package mysqlstore

import "time"

// One busy stream makes the watcher look every 10 ms. If each look read all streams, a process with a stream for each
// of 2,000 tenants would read 200,000 of them a second. So a look has the busy streams, and only some of the others.

const (
	// busyTime is how long a stream counts as busy after a change.
	busyTime = time.Second
	// leastInLook is how many streams a look has in any case. So a process with ten streams always looks at all of them.
	leastInLook = 10
)

// streamChooser chooses the streams of each look. The zero value is ready.
type streamChooser struct {
	busyUntil map[string]time.Time
	next      int // the index of the stream with which the next look goes on
}

func (c *streamChooser) noteChange(stream string, now time.Time) {
	if c.busyUntil == nil {
		c.busyUntil = make(map[string]time.Time)
	}
	c.busyUntil[stream] = now.Add(busyTime)
}

// choose returns the busy streams, and the next part of all streams. These must be sorted. If the share is 0.1, ten looks
// reach each stream once.
func (c *streamChooser) choose(streams []string, share float64, now time.Time) (chosen []string) {
	count := max(leastInLook, int(share*float64(len(streams)))+1)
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
