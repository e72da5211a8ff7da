// Package rolling tests a rolling deploy. During a deploy, two versions of Rheo share a store: the new one migrates while the old one works,
// and old processes start again on the new schema. No other test has two versions in it.
//
//	make rolling-deploy STORES=postgres,mysql,redis
//
// Three processes of a small shop take orders and handle them. They begin with the last release, and are stopped or killed one after
// the other, until all have the code of the working tree. Many orders fail for a while, so that they wait in rows. Some orders
// schedule a reminder, and each process calls Repeat. On PostgreSQL and MariaDB, the groups are then switched forth and
// back under the same load. In the end:
//
//   - Each order and each reminder has had exactly one effect in each group.
//   - The group with OrderingKey has handled the orders of each customer in order.
//   - No second has two events of Repeat, and none has been left out since the first new process has started.
//   - No transaction of the shop has taken more than two seconds, although a backup was running when the migration began.
//   - No order has failed, and on PostgreSQL and MariaDB no transaction of a handler before the first switch.
//
// The old shop is built by compiling shop_test.go inside an archive of the release, so that file may use only released
// names. Anything newer belongs in settings_new_test.go.
//
// The test measures time and takes minutes, so it runs only on request, and needs a machine that is not busy.
package rolling
