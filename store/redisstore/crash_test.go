package redisstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/crashload"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// shortLeases is a store whose consumers take short leases.
type shortLeases struct{ *redisstore.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = crashload.Lease
	return c
}

// disturbLoad makes each fault while four processes and a consumer are at work, and then checks that nothing is lost.
func (s *subject) disturbLoad(t *testing.T, partitions int, faults ...func()) {
	t.Helper()
	s.createStream(t, crashload.Stream, partitions, crashload.FetchedGroup, crashload.ConsumedGroup)
	load := crashload.Start(t, s.Store, s.Store, s.Store, s.Store)
	load.AllowOutages()
	load.StartConsumer(shortLeases{s.Store})
	load.AwaitProgress(4)
	for _, makeFault := range faults {
		makeFault()
		load.AwaitProgress(4)
	}
	load.CheckNothingLost()
}

func TestKillOfRedis(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnRedis(t, "appendfsync", "always")
	crash := func() {
		server.Kill(t)
		server.Restart(t)
	}
	openSubject(t, newClient(t, server.URL()), redisstore.Options{}).disturbLoad(t, 4, crash, crash)
}

// In a cluster, the servers of some partitions are killed and come back with their data.
func TestKillOfAMaster(t *testing.T) {
	t.Parallel()
	nodes := testservers.OwnRedisCluster(t, 0, "appendfsync", "always")
	s := openSubject(t, newClusterClient(t, nodes), redisstore.Options{})
	s.checkMasters(t, 8, 3)
	s.disturbLoad(t, 8, func() {
		for _, server := range nodes.Masters[1:] {
			server.Kill(t)
			server.Restart(t)
		}
	})
}

// A replica replaces a master that does not come back. The test waits until the replica has all data, so nothing may be lost.
func TestReplacedMaster(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	nodes := testservers.OwnRedisCluster(t, 1, "appendfsync", "always")
	s := openSubject(t, newClusterClient(t, nodes), redisstore.Options{})
	s.checkMasters(t, 8, 3)
	master, replica := nodes.Masters[0], nodes.Replicas[0]
	s.disturbLoad(t, 8, func() {
		// Replication is asynchronous, so the master must stop its clients until the replica has everything.
		for _, command := range [][]string{{"CLIENT", "PAUSE", "3600000", "WRITE"}, {"WAIT", "1", "10000"}} {
			if out, err := master.Run(t.Context(), command...); err != nil {
				t.Fatalf("%v: %s, %v", command, out, err)
			}
		}
		awaitReplication(t, master, replica)
		master.Kill(t)
		await.Until(t, "the replica is a master", func() bool {
			out, err := replica.Run(t.Context(), "ROLE")
			return err == nil && len(out) >= 6 && out[:6] == "master"
		})
	})
}

// awaitReplication waits until the replica has all data of a master that takes no writes.
func awaitReplication(t *testing.T, master, replica *testservers.RedisServer) {
	t.Helper()
	offset := func(s *testservers.RedisServer, field string) string {
		out, err := s.Run(t.Context(), "INFO", "replication")
		if err != nil {
			t.Fatal(err)
		}
		return infoField(out, field)
	}
	await.Until(t, "the replica has all data", func() bool {
		return offset(master, "master_repl_offset") == offset(replica, "slave_repl_offset")
	})
}

// infoField returns a field of the reply of INFO.
func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// checkMasters fails the test unless the partitions are on this many masters.
func (s *subject) checkMasters(t *testing.T, partitions, want int) {
	t.Helper()
	masters := make(map[string]bool)
	for p := range partitions {
		key := fmt.Sprintf("%s:{orders:%d}:log", s.prefix, p)
		node, err := s.redis.(*redis.ClusterClient).MasterForKey(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		masters[node.Options().Addr] = true
	}
	if len(masters) != want {
		t.Errorf("the partitions are on %d masters, want %d", len(masters), want)
	}
}
