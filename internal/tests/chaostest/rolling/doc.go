// Package rolling tests a rolling deploy, during which two versions of Rheo share a store: the new version migrates the
// schema while the old one is working, and old processes restart on the new schema. No other test runs two versions.
//
//	make rolling-deploy STORES=postgres,mysql,sqlite,mongo,redis
//
// Three processes of a small shop take orders and handle them. They start on the last release, and are stopped or
// killed one by one until all of them run the working tree. Where the store has transactions, two of a customer's three
// orders are published with AppendTx and the third with Append, often by another process right after the previous
// commit. Many orders fail for a while, which moves them into waiting rows. Some orders schedule a reminder, and every
// process calls Repeat.
//
// On PostgreSQL and MariaDB, the groups are then switched to the other layout and back under the same load. On MongoDB,
// staging is turned on and off, and all processes are rolled back. In the end:
//
//   - Each order and each reminder has taken effect exactly once in each group.
//   - The group with OrderingKey has handled each customer's orders in sequence.
//   - Repeat has never produced two events for one second, nor skipped a second since the first new process started.
//   - No shop transaction has taken more than two seconds, even though a backup was running when the migration started.
//   - No order has failed. Except on Redis, no handler's transaction has failed before a switch of the layout.
//
// The old shop is built by compiling the files shop*_test.go inside an archive of the release, so those may use only
// released names. Anything newer belongs in settings_new_test.go.
//
// The test measures time and takes minutes, so it runs only on request and needs an idle machine.
package rolling
