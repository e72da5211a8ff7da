// Package retention measures a long run on PostgreSQL in which old events are removed while new ones come. It has only a benchmark.
//
// Four writers append batches of 100 events with 200 bytes each, and one process handles them. Rheo keeps them for a minute with MaxAge. River
// does the same work, and keeps its completed jobs for as long. Each has a server of its own, with fsync and autovacuum. Each uses all processors
// that it gets. So run them one after the other, or give each its own with taskset:
//
//	GOWORK=off go test ./retention -run '^$' -bench Rheo -benchtime 1x -timeout 0 -results /tmp/retention
//	GOWORK=off go test ./retention -run '^$' -bench River -benchtime 1x -timeout 0 -results /tmp/retention
//
// Each command saves its samples in that folder, and draws retention.svg from all that are there.
//
// A trial of 90 seconds finds the rate. In it, the writers go as fast as the handlers follow, and events are removed after 10 seconds. The run
// of 20 minutes then has four fifths of that rate, which leaves room for autovacuum and checkpoints. With -rate there is no trial.
package retention
