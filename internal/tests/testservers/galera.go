package testservers

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Galera starts a three-node MariaDB cluster for one test. The test may kill a node, but cannot restart it.
func Galera(tb testing.TB) []*MySQLServer {
	tb.Helper()
	tier.Ordinary(tb)
	provider, err := findProgram("libgalera_smm.so", "/usr/lib/galera", "/usr/lib64/galera*")
	if err != nil {
		skipOrFail(tb, err)
	}
	nodes := make([]*MySQLServer, 3)
	for i := range nodes {
		if nodes[i], err = newMySQL(""); err != nil {
			skipOrFail(tb, err)
		}
		tb.Cleanup(func() { nodes[i].Kill(tb) })
	}
	if err := startGalera(tb.Context(), provider, nodes); err != nil {
		tb.Fatal(err)
	}
	return nodes
}

// startGalera starts the nodes one at a time. The later nodes copy the first node's data with rsync.
func startGalera(ctx context.Context, provider string, nodes []*MySQLServer) error {
	if err := nodes[0].createData(ctx); err != nil {
		return err
	}
	var running []string
	for _, node := range nodes {
		if err := node.account.newCommand(ctx, node.dir, "mkdir", "-p", "data").Run(); err != nil {
			return err
		}
		var addresses [3]string // for cluster traffic, full state transfers and incremental ones
		for i := range addresses {
			port, err := ReservePort()
			if err != nil {
				return err
			}
			addresses[i] = fmt.Sprint("127.0.0.1:", port)
		}
		err := node.startServer(ctx, "--wsrep-on", "--wsrep-provider="+provider, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
			"--wsrep-cluster-address=gcomm://"+strings.Join(running, ","), "--wsrep-node-address="+addresses[0],
			"--wsrep-sst-receive-address="+addresses[1], "--innodb-log-file-size=16M",
			"--wsrep-provider-options=gcache.size=16M;gmcast.listen_addr=tcp://"+addresses[0]+";ist.recv_addr="+addresses[2])
		if err != nil {
			return err
		}
		running = append(running, addresses[0])
	}
	return nil
}
