package consumer

// A store skips ahead in the log when a key is at its limit. But if fifty tenants import at once and their events
// alternate, no key ever reaches its limit, and a small tenant would have to wait for all the imports. A single fetch
// cannot see that, so the fetch loop watches for it. While it is behind and the same keys keep coming back, it asks the
// store to serve the keys round-robin, just as under a rate limit.
//
// This affects only fairness and cost. The "fairness" topic of package storetest checks it on every store.

const (
	// Keys have backlogs once the loop has fetched minBacklogEvents without catching up, with an average of minEventsPerKey.
	minBacklogEvents = 128
	minEventsPerKey  = 4
	// maxBacklogKeys bounds the memory that it takes to find that out.
	maxBacklogKeys = 10_000
	// Handlers that want more than maxRoundRobinFetch events at once are so fast that queueing would slow them down.
	maxRoundRobinFetch = 100
)

// keyBacklogs describes the events fetched since the loop last caught up. The zero value is ready to use.
type keyBacklogs struct {
	events int
	keys   map[string]int64 // the highest sequence of each, so that a redelivered event counts only once
}

// noteFetch takes the result of a fetch for which the handlers wanted so many events.
func (b *keyBacklogs) noteFetch(wanted int, fetched *fetchResult) {
	if !fetched.isBehind(wanted) || wanted > maxRoundRobinFetch || len(b.keys) > maxBacklogKeys {
		*b = keyBacklogs{}
		return
	}
	if b.keys == nil {
		b.keys = make(map[string]int64)
	}
	for _, batch := range fetched.batches {
		last := batch[len(batch)-1] // the whole batch has the same key
		if last.Key != "" && last.Event.Sequence > b.keys[last.Key] {
			b.keys[last.Key] = last.Event.Sequence
			b.events += len(batch)
		}
	}
}

// isBehind reports whether more events are probably waiting. A fetch that has skipped events, such as those of a slow
// key, can return fewer than were wanted in the middle of a backlog.
func (f *fetchResult) isBehind(wanted int) bool {
	events := 0
	for _, batch := range f.batches {
		events += len(batch)
	}
	isAtEnd := f.report.LeavesNothing || f.report.IsCaughtUp
	return events >= wanted || (f.report.Skipped > 0 && !isAtEnd)
}

// needRoundRobin reports whether the next fetch should serve the keys round-robin.
func (b *keyBacklogs) needRoundRobin(wanted int) bool {
	return wanted <= maxRoundRobinFetch && b.events >= max(minBacklogEvents, minEventsPerKey*len(b.keys))
}

// isFairToKeys reports whether the group promises fairness between keys, and its store can serve them round-robin.
func (r *Run) isFairToKeys() bool {
	return r.limitsKeys() && r.Records.Unsupported == nil
}

// limitsKeys reports whether an event may have to wait until others with the same key are settled.
func (r *Run) limitsKeys() bool {
	return r.isKeyOrdered() || r.config.Load().MaxPerKey > 0
}
