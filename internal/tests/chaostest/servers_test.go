package chaostest_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	mongooptions "go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// primary is a server that a test has for itself.
type primary struct {
	address string
	// place returns the connection string that the guide advises, for a user who is no administrator.
	place func(address string) string
	// troubles has the situations that the server can get into by itself.
	troubles map[*situation]trouble
	// startReplica starts a server that copies this one through the address. It is nil if the driver finds a new primary by itself.
	startReplica func(address string) *replica
	// demote makes the server read-only, and leaves its connections open. Kill ends it.
	demote, kill func()
}

// replica is a server that copies a primary asynchronously.
type replica struct {
	address string
	// catchUp waits until the replica has all that the primary has now. Promote lets it take writes.
	catchUp, promote func()
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func runPsql(t *testing.T, server *testservers.Cluster, database string, statements ...string) string {
	t.Helper()
	args := []string{"-d", server.URL(database), "-XAtq", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	out, err := server.Run(t.Context(), "psql", args...)
	if err != nil {
		t.Fatalf("%q: %v: %s", statements, err, out)
	}
	return out
}

func startPostgres(t *testing.T) *primary {
	t.Helper()
	server := testservers.OwnPostgres(t, "shared_buffers=32MB")
	runPsql(t, server, "postgres", "CREATE ROLE app LOGIN", "CREATE DATABASE shop OWNER app")
	return &primary{
		address: server.Address(), troubles: postgresTroubles(t, server), kill: func() { server.Kill(t) },
		place: func(address string) string {
			return "postgres://app@" + address + "/shop?sslmode=disable&connect_timeout=5"
		},
		demote: func() {
			runPsql(t, server, "postgres", "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
		},
		startReplica: func(address string) *replica {
			standby := server.NewStandby(t, address)
			return &replica{
				address: standby.Address(), promote: func() { runPsql(t, standby, "postgres", "SELECT pg_promote()") },
				catchUp: func() {
					hasAll := fmt.Sprintf("SELECT pg_last_wal_replay_lsn() >= '%s'", runPsql(t, server, "postgres", "SELECT pg_current_wal_lsn()"))
					await.Within(t, patience, "the standby has caught up", func() bool { return runPsql(t, standby, "postgres", hasAll) == "t" })
				},
			}
		},
	}
}

func runMySQL(t *testing.T, server *testservers.MySQLServer, statements string) string {
	t.Helper()
	out, err := server.RunSQL(t.Context(), statements)
	noError(t, err)
	return out
}

func startMariaDB(t *testing.T) *primary {
	t.Helper()
	server := testservers.OwnMySQL(t, "--log-bin=log", "--server-id=1", "--skip-name-resolve")
	if !strings.Contains(runMySQL(t, server, "SELECT VERSION()"), "MariaDB") {
		t.Skip("RHEO_TEST_MYSQLD is set, and this test has the statements of MariaDB")
	}
	runMySQL(t, server, "CREATE DATABASE shop; CREATE USER app IDENTIFIED BY 'secret'; GRANT ALL ON shop.* TO app")
	return &primary{
		address: server.Address(), troubles: mariaDBTroubles(t, server), kill: func() { server.Kill(t) },
		place: func(address string) string {
			return "app:secret@tcp(" + address + ")/shop?wait_timeout=30&timeout=5s&readTimeout=10s"
		},
		demote: func() { runMySQL(t, server, "SET GLOBAL read_only = 1") },
		startReplica: func(address string) *replica {
			second := testservers.OwnMySQL(t, "--server-id=2", "--skip-name-resolve")
			host, port, err := net.SplitHostPort(address)
			noError(t, err)
			runMySQL(t, second, fmt.Sprintf("CHANGE MASTER TO master_host = '%s', master_port = %s, master_user = 'root'; START SLAVE", host, port))
			return &replica{
				address: second.Address(), promote: func() { runMySQL(t, second, "STOP SLAVE") },
				catchUp: func() {
					hasAll := fmt.Sprintf("SELECT MASTER_GTID_WAIT('%s', 1)", runMySQL(t, server, "SELECT @@gtid_binlog_pos"))
					await.Within(t, patience, "the replica has caught up", func() bool { return runMySQL(t, second, hasAll) == "0" })
				},
			}
		},
	}
}

// redisAdmin returns a function that runs a command. It keeps its connection, so that it works while the server accepts no more.
func redisAdmin(t *testing.T, server *testservers.RedisServer) func(command string) string {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: server.Address()})
	t.Cleanup(func() { _ = client.Close() })
	return func(command string) string {
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		reply, err := client.Do(t.Context(), args...).Result()
		noError(t, err)
		return fmt.Sprint(reply)
	}
}

func replicaOf(address string) string { return "REPLICAOF " + strings.Replace(address, ":", " ", 1) }

// demoteRedis returns a command that makes a server the replica of one that does not exist.
func demoteRedis(t *testing.T) string {
	t.Helper()
	port, err := testservers.ReservePort()
	noError(t, err)
	return fmt.Sprint("REPLICAOF 127.0.0.1 ", port)
}

const addRedisUser = "ACL SETUSER app on >secret ~* +@all"

func startRedis(t *testing.T) *primary {
	t.Helper()
	server := testservers.OwnRedis(t, "repl-diskless-sync-delay", "0", "appendfsync", "always")
	admin := redisAdmin(t, server)
	admin(addRedisUser)
	return &primary{
		address: server.Address(), troubles: redisTroubles(t, server, admin), kill: func() { server.Kill(t) },
		place:  func(address string) string { return "redis://app:secret@" + address },
		demote: func() { admin(demoteRedis(t)) },
		startReplica: func(address string) *replica {
			second := testservers.OwnRedis(t)
			secondAdmin := redisAdmin(t, second)
			secondAdmin(addRedisUser)
			secondAdmin(replicaOf(address))
			return &replica{
				address: second.Address(), promote: func() { secondAdmin("REPLICAOF NO ONE") },
				catchUp: func() {
					mark := admin("INCR mark")
					await.Within(t, patience, "the replica has caught up", func() bool { return secondAdmin("MGET mark") == "["+mark+"]" })
				},
			}
		},
	}
}

// mongoAdmin returns a function that runs a command, given as JSON, on the database admin.
func mongoAdmin(t *testing.T, url string) func(command string) (bson.Raw, error) {
	t.Helper()
	return mongoShell(t, url, "admin")
}

func mongoShell(t *testing.T, url, database string) func(command string) (bson.Raw, error) {
	t.Helper()
	client, err := mongo.Connect(mongooptions.Client().ApplyURI(url))
	noError(t, err)
	t.Cleanup(func() { _ = client.Disconnect(context.WithoutCancel(t.Context())) })
	return func(command string) (bson.Raw, error) {
		var document bson.D
		noError(t, bson.UnmarshalExtJSON([]byte(command), false, &document))
		return client.Database(database).RunCommand(t.Context(), document).Raw()
	}
}

// mongoSteps returns a function that runs the commands.
func mongoSteps(t *testing.T, admin func(string) (bson.Raw, error), commands ...string) func() {
	t.Helper()
	return func() {
		for _, command := range commands {
			_, err := admin(command)
			noError(t, err)
		}
	}
}

// electMongo makes the member the primary.
func electMongo(t *testing.T, admin func(string) (bson.Raw, error)) {
	t.Helper()
	await.Within(t, patience, "the member is the primary", func() bool {
		_, _ = admin(`{"replSetStepUp": 1}`) // it fails until the member can win
		hello, err := admin(`{"hello": 1}`)
		return err == nil && hello.Lookup("isWritablePrimary").Boolean()
	})
}

func startMongo(t *testing.T) *primary {
	t.Helper()
	server := testservers.OwnMongoSet(t, 1)[0]
	admin := mongoAdmin(t, server.URL())
	mongoSteps(t, admin, `{"createUser": "app", "pwd": "secret", "roles": []}`)()
	return &primary{
		address: server.Address(), troubles: mongoTroubles(t, admin),
		place: func(address string) string { // without directConnection, the driver would bypass the proxy
			return "mongodb://app:secret@" + address + "/?directConnection=true&appName=app&connectTimeoutMS=5000&heartbeatFrequencyMS=2000"
		},
	}
}
