package testservers

import (
	"net"
	"path/filepath"
	"testing"
)

// NewStandby starts an asynchronous replica of this server. It replicates through address, which may belong to a
// [Proxy].
func (c *Cluster) NewStandby(tb testing.TB, address string) *Cluster {
	tb.Helper()
	check := func(err error) {
		tb.Helper()
		if err != nil {
			tb.Fatalf("cannot start a standby: %v", err)
		}
	}
	standby := &Cluster{bin: c.bin, extra: c.extra}
	host, port, err := net.SplitHostPort(address)
	check(err)
	check(standby.prepare("postgres"))
	backup := c.account.newCommand(tb.Context(), standby.dir, filepath.Join(c.bin, "pg_basebackup"), "--pgdata", standby.dataDir(),
		"--host", host, "--port", port, "--username", "postgres", "--write-recovery-conf", "--checkpoint", "fast", "--no-sync", "--no-manifest")
	if out, err := backup.CombinedOutput(); err != nil {
		tb.Fatalf("pg_basebackup: %v: %s", err, out)
	}
	check(standby.start(tb.Context()))
	tb.Cleanup(func() { standby.Kill(tb) })
	return standby
}
