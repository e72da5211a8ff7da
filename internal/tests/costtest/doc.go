// Package costtest checks that a call costs the same in a large store as in a small one, unless docs/costs.md says why it does not.
//
// The test fills each store with a little of everything, and measures each call. Then it makes one thing ten times as much, such as the dead
// letters, and measures again. It counts round trips, rows, bytes and heap, never time.
//
// To be quick, the tests try commands and pages only on PostgreSQL, and large events only on SQLite. In the long tier they try all on every store.
//
// On PostgreSQL, it also crosses the states of a group, such as retries or a long handler, with an old snapshot. It
// tries three crossings, and in the long tier all 96.
//
// With -sizes, the test begins with your sizes, lets only these grow, and prints every figure:
//
//	cd internal/tests/costtest
//	GOWORK=off go test -v -timeout 0 -run TestCostsStayFlat/postgresql -sizes 'events=500000,dead letters=10000'
package costtest
