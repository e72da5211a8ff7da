// Package chaostest runs campaigns that handle events while processes are killed and restarted, and while a service
// that the handlers depend on is down. Some events are poison messages, whose handlers fail, hang or crash the process.
// In the end, exactly those must be dead letters, and all other events must be finished.
//
// In a second group, one customer floods the stream and another keeps failing until everyone else's events are handled.
// That group must have no dead letters. It starts with MaxPerKey and switches to OrderingKey halfway through.
//
// A plain go test runs short campaigns on every durable store. For a large one, run
//
//	make chaos STORE=postgres EVENTS=100000 SEED=1
//
// The seed fixes the plan: which events are poison, and after how many events each process is hit. It cannot reproduce
// what the process is doing at that moment.
//
// On a database server, the campaign is followed by a failover to a lagging replica. With STORE=redis-cluster or
// mongo-shards, a shard loses its primary halfway through instead.
//
// TestTroublePasses subjects each store to temporary faults, such as a read-only server or a silent proxy. To see how
// long the stores take to recover, run
//
//	make trouble
//
// A second campaign schedules, replaces and cancels events while processes are killed. No event may be early, lost,
// duplicated, or both cancelled and appended. This campaign ignores the seed.
//
// In a third campaign, handlers write in transactions while a third of the events are waiting, and each event must take
// effect exactly once. One group has StrictOrder and temporarily rejects some events, which later events with the same
// key must not overtake. The Redis and file stores use an inbox in SQLite.
//
// A fourth campaign combines rate limits, a throttle, a paused key, an endless retry, multi-step work, waits and
// retention. The stream must shrink to its limit while events are waiting, each key must stay in order, and
// MaxConcurrent must never be exceeded.
//
// A fifth campaign calls the store directly with short leases, to check that it refuses stale leases and keeps
// confirmed writes.
//
// TestBystanders keeps a disturbance in place, such as a stuck transaction, and requires everyone else to make
// progress.
//
// The long tier also runs small campaigns on deliberately buggy stores, to show that the campaigns catch the bugs.
package chaostest
