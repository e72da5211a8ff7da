package consumer

import "github.com/rheo-go/rheo/internal/consumer/lease"

// A store skips ahead in the log when a key is at its limit. But if fifty tenants import at once and their events
// alternate, no key ever reaches its limit, and a small tenant would have to wait for all the imports. A single fetch
// cannot see that, so the fetch loop watches for it. While it is behind and the same keys keep coming back, it asks the
// store to serve the keys round-robin, just as under a rate limit.
//
// This affects only fairness and cost. The "fairness" topic of package storetest checks it on every store.

const (
	// Keys have backlogs if consecutive full fetches have returned minBacklogEvents, with an average of minEventsPerKey.
	minBacklogEvents = 128
	minEventsPerKey  = 4
	// maxBacklogKeys bounds the memory that it takes to find that out.
	maxBacklogKeys = 10_000
	// Handlers that want more than maxRoundRobinFetch events at once are so fast that queueing would slow them down.
	maxRoundRobinFetch = 100
)

// keyBacklogs describes the events of the latest consecutive full fetches. The zero value is ready to use.
type keyBacklogs struct {
	events int
	keys   map[string]int64 // the highest sequence of each, so that a redelivered event counts only once
}

// noteFetch takes the result of a fetch for which the handlers wanted so many events.
func (b *keyBacklogs) noteFetch(wanted int, batches [][]*lease.Lease) {
	fetched := 0
	for _, batch := range batches {
		fetched += len(batch)
	}
	if fetched < wanted || wanted > maxRoundRobinFetch || len(b.keys) > maxBacklogKeys {
		*b = keyBacklogs{}
		return
	}
	if b.keys == nil {
		b.keys = make(map[string]int64)
	}
	for _, batch := range batches {
		last := batch[len(batch)-1] // the whole batch has the same key
		if last.Key != "" && last.Event.Sequence > b.keys[last.Key] {
			b.keys[last.Key] = last.Event.Sequence
			b.events += len(batch)
		}
	}
}

// needRoundRobin reports whether the next fetch should serve the keys round-robin.
func (b *keyBacklogs) needRoundRobin(wanted int) bool {
	return wanted <= maxRoundRobinFetch && b.events >= max(minBacklogEvents, minEventsPerKey*len(b.keys))
}

// isFairToKeys reports whether the group promises fairness between keys, and its store can serve them round-robin.
func (r *Run) isFairToKeys() bool {
	limitsKeys := r.isKeyOrdered() || r.config.Load().MaxPerKey > 0
	return limitsKeys && r.Records.Unsupported == nil
}
