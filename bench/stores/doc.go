// Package stores measures the throughput of all seven stores under one workload.
//
// Sixteen writers each append one 200-byte event at a time to a single partition, choosing among 10,000 keys. Meanwhile,
// a consumer with default options and an empty handler handles the events in order per key. The writers wait whenever
// they are 1,000 events ahead, so the result is a rate that both sides sustain. The stores take turns, and each turn
// counts the events handled in five seconds, after three seconds of warm-up.
//
// Stores that can share the application's transactions get a second turn, named -tx. There, each event is published in
// a transaction that inserts a row, and handled in another.
//
//	GOWORK=off go test ./stores -run '^$' -bench Stores -benchtime 1x -v
package stores
