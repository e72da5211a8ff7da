package testservers

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// OwnMongoShards returns a mongos and its shards, which have so many members. The first member of each is its primary.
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

// describe returns the set in the form that mongos takes.
func (s MongoSet) describe(name string) string {
	return name + "/" + strings.Join(s.listAddresses(), ",")
}
