// Package costtest checks that a call costs the same in a large store as in a small one, unless docs/costs.md explains
// why not.
//
// The test fills each store with a little of everything and measures each call. It then grows one dimension tenfold,
// such as the number of dead letters, and measures again. It counts round trips, rows, bytes and heap, never time.
//
// To save time, the ordinary tier grows neither MySQL's nor MongoDB's store, and leaves the commands out of the
// comparison. It measures pages only on SQLite, and large events only on Redis and SQLite. The long tier measures
// everything on every store.
//
// On PostgreSQL, the test also combines a group's states, such as retries or a slow handler, with an old snapshot. It
// tries three combinations, or all 96 in the long tier.
//
// With -sizes, the test starts from your sizes, grows only those, and prints every figure:
//
//	cd internal/tests/costtest
//	GOWORK=off go test -v -timeout 0 -run TestCostsStayFlat/postgresql -sizes 'events=500000,dead letters=10000'
package costtest
