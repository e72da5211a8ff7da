// Package retention measures a long run on PostgreSQL in which old events are removed while new ones come. It has only a benchmark.
//
// Four writers append batches of 100 events with 200 bytes each, and one process handles them. Rheo keeps them for a minute with MaxAge. River
// does the same work afterwards, and keeps its completed jobs for as long. Each has a server of its own, with fsync and autovacuum.
//
//	GOWORK=off go test ./retention -run '^$' -bench . -benchtime 1x -timeout 0 -duration 20m -chart retention.svg
//
// By default, the writers go as fast as the handlers follow, and stay up to 10,000 events ahead of them. That finds the highest rate that
// holds, but its delay is the time for those 10,000. To see the delay at a steady rate, set -rheo-rate and -river-rate a little lower.
package retention
