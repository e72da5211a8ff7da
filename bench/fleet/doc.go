// Package fleet measures many processes that share their groups, with the database across a network. It has only benchmarks.
//
// A process is a client with a pool of its own and ten handlers, each of which takes 50 to 150 ms for an event. A proxy delays all bytes between
// the processes and the database. River, DBOS and asynq do the same work, for comparison.
//
// The name of a case is round/system/load/processes/delay/partitions. A system can have features, as in postgres-key-filter-tx. For example:
//
//	GOWORK=off go test ./fleet -run '^$' -benchtime 1x -bench 'Fleet//^(postgres|river)$/backlog/20/10ms/^1$' -rounds 5
//
// The cases take turns in each round, and a table of the medians follows. "make chart" runs the load single, and draws it.
package fleet
