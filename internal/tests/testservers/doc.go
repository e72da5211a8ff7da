// Package testservers starts real database servers for tests. Each runs in its own directory, on a private port, and
// normally as an unprivileged user. A test gets a server from [Postgres], [PgBouncer], [MySQL], [Galera], [Redis],
// [RedisCluster] or [Mongo]. If the server isn't installed, the test is skipped, or fails if RHEO_TEST_REQUIRE is set
// (RHEO_TEST_REQUIRE_MONGO for MongoDB). A package that uses servers needs this TestMain:
//
//	func TestMain(m *testing.M) {
//		goleak.VerifyTestMain(testservers.Main(m))
//	}
//
// With -short, a test is skipped if it needs a pooler, a cluster, or a dedicated server other than Redis, because those
// start slowly.
//
// Servers never outlive the test process, even if it is killed. For each server, a small shell script waits for a pipe
// from this process to close, and then kills the server and removes its directory.
package testservers
