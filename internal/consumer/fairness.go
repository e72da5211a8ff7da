package consumer

import "time"

// A store skips ahead in the log when a key is at its limit. But if fifty tenants import at once and their events
// alternate, no key ever reaches its limit, and a small tenant has to wait for all the imports. A single fetch can't
// see that, so the fetch loop watches for it. While it is behind and the same keys keep coming back, it asks the store
// to serve the keys round-robin.
//
// Round-robin moves the whole backlog through per-key queues, which costs the store several times as much per event.
// The loop switches only if the store has time to spare, because the group might otherwise never catch up.
//
// This affects only fairness and cost. The "fairness" topic of package storetest checks it on every store.

const (
	// Keys count as having backlogs once the loop has fetched minBacklogEvents without catching up, with an average of
	// at least minEventsPerKey.
	minBacklogEvents = 128
	minEventsPerKey  = 4
	// maxBacklogKeys bounds the memory used to detect backlogs.
	maxBacklogKeys = 10_000
	// The store has time to spare if the group handles at most maxEventsPerFetchTime events in the time of one fetch.
	maxEventsPerFetchTime = 4
	// Processes that share a ledger need a larger margin, because a slow fetch keeps losing the race to update it.
	maxSharedEventsPerFetchTime = 1
)

// keyBacklogs describes the fetches since the loop last caught up. The zero value is ready to use.
type keyBacklogs struct {
	since     time.Time
	fetches   int
	fetchTime time.Duration // total
	others    int           // the most other processes that any fetch saw
	events    int
	keys      map[string]int64 // highest sequence per key, so that a redelivered event counts once

	needRoundRobin bool // stays true until the loop catches up
}

// noteFetch records a fetch that has just ended. Wanted is the number of events that the handlers asked for.
func (b *keyBacklogs) noteFetch(began time.Time, wanted int, fetched *fetchResult) {
	if !fetched.isBehind(wanted) || len(b.keys) > maxBacklogKeys {
		*b = keyBacklogs{}
		return
	}
	if b.fetches == 0 {
		b.since = began
		b.keys = make(map[string]int64)
	}
	b.fetches++
	b.others = max(b.others, fetched.report.Others)
	b.fetchTime += time.Since(began)
	for _, batch := range fetched.batches {
		last := batch[len(batch)-1] // the whole batch has the same key
		if last.Key != "" && last.Event.Sequence > b.keys[last.Key] {
			b.keys[last.Key] = last.Event.Sequence
			b.events += len(batch)
		}
	}
	haveBacklogs := b.events >= max(minBacklogEvents, minEventsPerKey*len(b.keys))
	if haveBacklogs && b.hasStoreTimeToSpare() {
		b.needRoundRobin = true
	}
}

// hasStoreTimeToSpare reports whether fetches are quick enough, compared with the handlers, to afford round-robin. It
// assumes that all processes are as fast as this one.
func (b *keyBacklogs) hasStoreTimeToSpare() bool {
	processes := 1 + b.others
	perFetch := b.fetchTime / time.Duration(b.fetches)
	perEvent := time.Since(b.since) / time.Duration(b.events*processes)
	if processes > 1 {
		return perFetch <= maxSharedEventsPerFetchTime*perEvent
	}
	return perFetch <= maxEventsPerFetchTime*perEvent
}

// isBehind reports whether more events are probably waiting. A fetch that skips events, such as those of a slow key,
// can return fewer than wanted in the middle of a backlog.
func (f *fetchResult) isBehind(wanted int) bool {
	events := 0
	for _, batch := range f.batches {
		events += len(batch)
	}
	isAtEnd := f.report.LeavesNothing || f.report.IsCaughtUp
	return events >= wanted || (f.report.Skipped > 0 && !isAtEnd)
}

// isFairToKeys reports whether the group promises fairness between keys, and its store can serve them round-robin.
func (r *Run) isFairToKeys() bool {
	return r.limitsKeys() && r.Records.Unsupported == nil
}

// limitsKeys reports whether an event may have to wait until others with the same key are settled.
func (r *Run) limitsKeys() bool {
	return r.isKeyOrdered() || r.config.Load().MaxPerKey > 0
}
