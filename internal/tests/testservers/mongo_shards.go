package testservers

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// OwnMongoShards starts a mongos, and one shard per argument with that many members. Each shard's first member is its
// primary.
func OwnMongoShards(tb testing.TB, members ...int) (router *MongoServer, shards []MongoSet) {
	tb.Helper()
	config := ownNamedSet(tb, "config", 1, "--configsvr")
	router, err := newMongo("--configdb", config.describe("config"))
	checkMongo(tb, err)
	router.program = filepath.Join(filepath.Dir(router.program), "mongos")
	router.isRouter = true
	checkMongo(tb, router.start(tb.Context()))
	tb.Cleanup(router.Kill)
	for i, n := range members {
		name := fmt.Sprint("shard", i)
		shards = append(shards, ownNamedSet(tb, name, n, "--shardsvr"))
		_, err := runMongoCommand(tb.Context(), router.Address(), bsonDocument{}.withString("addShard", shards[i].describe(name)))
		checkMongo(tb, err)
	}
	return router, shards
}

// describe formats the set as mongos expects it.
func (s MongoSet) describe(name string) string {
	return name + "/" + strings.Join(s.listAddresses(), ",")
}
