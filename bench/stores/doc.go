// Package stores measures the throughput of all seven stores under one workload.
//
// Sixteen writers each append one 200-byte event at a time to a single partition, choosing among 10,000 keys. Meanwhile,
// a consumer with default options and an empty handler handles the events in order per key. The writers wait whenever
// they are 1,000 events ahead, so the result is a rate that both sides sustain. The stores take turns, and each turn
// counts the events handled in three seconds, after two seconds of warm-up. This turn is named plain.
//
// Stores that can share the application's transactions get three more turns. In each of them, an order is placed in a
// transaction that inserts a row, and billed in another, and the writers are at most 300 orders ahead:
//
//   - tx publishes and acknowledges an event in those transactions.
//   - floor has no queue in the database, and passes the order through a channel.
//   - outbox has a hand-written outbox table, which ten handlers poll.
//
// The first command prints the table of docs/benchmarks.md, and the second only a part of it:
//
//	GOWORK=off go test ./stores -run '^$' -bench Stores -benchtime 1x -v
//	GOWORK=off go test ./stores -run '^$' -bench 'Stores/SQLite-(tx|floor)' -benchtime 1x -v
package stores
