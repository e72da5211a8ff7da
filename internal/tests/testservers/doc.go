// Package testservers starts the servers that tests need: real ones, in a
// directory of their own, on a private socket and port, as an unprivileged user,
// durable as in production. A test gets at one with [Postgres], [PgBouncer], [MySQL], [Galera], [Redis],
// [RedisCluster] or [Mongo]; without the server's programs it is skipped, or fails if RHEO_TEST_REQUIRE is
// set (for MongoDB: RHEO_TEST_REQUIRE_MONGO). A package whose tests use them says so:
//
//	func TestMain(m *testing.M) {
//		goleak.VerifyTestMain(testservers.Main(m))
//	}
//
// With -short, a test is skipped if it needs a pooler, a cluster, or a server of its own other than Redis, because those start slowly.
//
// What was started ends with the test process, however that ends: a small
// shell beside each server waits for a pipe from here to close, and then kills
// the server and removes its directory.
package testservers
