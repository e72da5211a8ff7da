// Package chaostest handles events while processes are killed and started again, and while a service that the handlers need is down.
// Some events are poison: their handlers fail, hang or end the process. In the end, these must be the dead letters, and all other events
// must be finished.
//
// A second group has a customer who floods it, and one who fails until the last event of the others is handled. It must have no dead
// letter. It begins with MaxPerKey, and changes to the order of keys in the middle.
//
// A plain go test plays short campaigns on every durable store. For a large one, run
//
//	make chaos STORE=postgres EVENTS=100000 SEED=1
//
// The same seed makes the same plan: which events are poison, and after how many events something happens to a process. It cannot
// repeat what a process is doing at that moment.
//
// On a server, a failover to a replica that is behind follows. With STORE=redis-cluster or mongo-shards, a shard loses its primary
// halfway through the campaign instead.
//
// TestTroublePasses puts each store into trouble that passes, such as a read-only server or a silent proxy. To see how many seconds
// the stores need to get back to work, run
//
//	make trouble
//
// A second campaign schedules, replaces and cancels events while its processes are killed. None may be early, lost, twice in the log, or both
// cancelled and appended. It has no plan, and ignores the seed.
//
// In a third campaign, handlers write their effects in transactions, while a third of the events wait. Each event must have exactly one effect.
// One group has StrictOrder and rejects some events for a while, and no event may overtake another of its key.
// Redis and files use an inbox in SQLite.
//
// A fourth campaign has rates, a throttle, a paused key, an endless retry, work in steps, waits and retention on together. The stream must come
// down to its limit while events wait, and each event must be handled in the order of its key.
// No more handlers may run at once than its MaxConcurrent allows.
//
// A fifth campaign calls the store directly with short leases, to check that it refuses stale ones and keeps what it has confirmed.
//
// TestBystanders keeps a disturbance in place, such as a stuck transaction, and requires that everybody else makes progress.
//
// The long tier also runs small campaigns on stores with bugs, to show that a campaign finds them.
package chaostest
