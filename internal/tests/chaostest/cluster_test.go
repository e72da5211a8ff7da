package chaostest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// site is where a campaign takes place.
type site struct {
	kind, place string // see openStore
	// spread distributes the stream over the shards of a cluster. Optional.
	spread func()
	// losePrimary kills the primary of a shard, or kills and restarts a single server. Optional.
	losePrimary func()
}

func newSite(t *testing.T, name string) site {
	t.Helper()
	switch name {
	case redisCluster:
		return newRedisCluster(t)
	case "mongo-shards":
		return newMongoShards(t)
	}
	if options, ok := sqliteVariants[name]; ok {
		return site{kind: sqliteStore, place: newPlace(t, sqliteStore) + "?" + options}
	}
	return site{kind: name, place: behindDelay(t, newPlace(t, name))}
}

// newCrashingSite is like newSite, but an SQL server crashes halfway through the campaign.
func newCrashingSite(t *testing.T, name string) site {
	t.Helper()
	switch name {
	case postgresStore:
		server := testservers.OwnPostgres(t)
		return site{kind: name, place: behindDelay(t, server.URL("postgres")), losePrimary: func() { server.Kill(t); server.Restart(t) }}
	case mysqlStore:
		server := testservers.OwnMySQL(t)
		place := server.DSN(server.CreateDatabase(t)) + "?wait_timeout=3" // ends the transactions of a frozen process
		return site{kind: name, place: behindDelay(t, place), losePrimary: func() { server.Kill(t); server.Restart(t) }}
	}
	return newSite(t, name)
}

func newRedisCluster(t *testing.T) site {
	t.Helper()
	nodes := testservers.OwnRedisCluster(t, 1)
	master, replica := redisAdmin(t, nodes.Masters[0]), redisAdmin(t, nodes.Replicas[0])
	return site{
		kind: redisStore, place: strings.Join(nodes.Addresses(), ","),
		spread: func() { // the slots do it
			if keys := master("KEYS *:meta"); keys == "[]" {
				t.Fatal("the master that will be killed has no partition")
			}
		},
		losePrimary: func() {
			// A campaign allows no loss, so the replica gets everything first. The failover of a single server has one that is behind.
			master("CLIENT PAUSE 600000 WRITE")
			offset := readField(master("INFO replication"), "master_repl_offset")
			await.Within(t, patience, "the replica has caught up", func() bool { return readField(replica("INFO replication"), "master_repl_offset") >= offset })
			nodes.Masters[0].Kill(t)
			t.Log("a master is killed")
		},
	}
}

// readField returns a number of the reply to INFO.
func readField(info, name string) (n int64) {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	_, _ = fmt.Sscan(rest, &n) // 0 if it is missing
	return n
}

func newMongoShards(t *testing.T) site {
	t.Helper()
	router, shards := testservers.OwnMongoShards(t, 3, 1)
	admin := mongoAdmin(t, router.URL())
	mongoSteps(t, admin, `{"enableSharding": "rheo", "primaryShard": "shard1"}`)()
	middle := fmt.Sprintf(`{"stream": %q, "partition": 2}`, streamName)
	addIndex := mongoSteps(t, mongoShell(t, router.URL(), "rheo"),
		`{"createIndexes": "rheo_ledgers", "indexes": [{"name": "hashed", "key": {"_id": "hashed"}}]}`)
	shard := mongoSteps(t, admin,
		`{"shardCollection": "rheo.rheo_log", "key": {"stream": 1, "partition": 1}}`, // the keys of the guide
		`{"shardCollection": "rheo.rheo_ledgers", "key": {"_id": "hashed"}}`,
		`{"split": "rheo.rheo_log", "middle": `+middle+`}`,
		`{"moveChunk": "rheo.rheo_log", "find": `+middle+`, "to": "shard0"}`,
		`{"split": "rheo.rheo_ledgers", "middle": {"_id": {"$numberLong": "0"}}}`,
		`{"moveChunk": "rheo.rheo_ledgers", "bounds": [{"_id": {"$numberLong": "0"}}, {"_id": {"$maxKey": 1}}], "to": "shard0"}`)
	return site{
		kind: mongoStore, place: router.URL(), spread: func() { addIndex(); shard() },
		losePrimary: func() {
			shards[0][0].Kill()
			t.Log("the primary of a shard is killed")
		},
	}
}
