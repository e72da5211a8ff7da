package testservers

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Galera returns the three nodes of a MariaDB cluster for one test. The test may kill a node, but cannot restart it.
func Galera(tb testing.TB) []*MySQLServer {
	tb.Helper()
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

// startGalera gives all nodes the same empty data. So none needs a transfer of the whole state, which takes many seconds.
func startGalera(ctx context.Context, provider string, nodes []*MySQLServer) error {
	first := nodes[0]
	if err := first.createData(ctx); err != nil {
		return err
	}
	const cluster = "5e1f0000-0000-4000-8000-000000000001"
	state := filepath.Join(first.dir, "data", "grastate.dat")
	if err := os.WriteFile(state, []byte("version: 2.1\nuuid: "+cluster+"\nseqno: 1\nsafe_to_bootstrap: 1\n"), 0o600); err != nil {
		return err
	}
	if err := os.Chown(state, first.account.uid, first.account.gid); err != nil {
		return err
	}
	for _, node := range nodes[1:] {
		if out, err := node.account.command(ctx, node.dir, "cp", "-R", filepath.Dir(state), "data").CombinedOutput(); err != nil {
			return fmt.Errorf("cp: %w: %s", err, out)
		}
	}
	var running []string
	for _, node := range nodes {
		port, errPort := freePort()
		transferPort, errTransfer := freePort()
		if err := cmp.Or(errPort, errTransfer); err != nil {
			return err
		}
		address := fmt.Sprint("127.0.0.1:", port)
		err := node.startServer(ctx, "--wsrep-on", "--wsrep-provider="+provider, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2",
			"--wsrep-cluster-address=gcomm://"+strings.Join(running, ","), "--wsrep-node-address="+address,
			"--wsrep-sst-method=skip", "--wsrep-start-position="+cluster+":1",
			fmt.Sprintf("--wsrep-provider-options=gmcast.listen_addr=tcp://%s;ist.recv_addr=127.0.0.1:%d;gcache.size=16M", address, transferPort))
		if err != nil {
			return err
		}
		running = append(running, address)
	}
	return nil
}
