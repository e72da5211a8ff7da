package testservers_test

import (
	"errors"
	"net"
	"net/url"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func TestPostgresSurvivesKill(t *testing.T) {
	c := testservers.OwnPostgres(t)
	database := c.Database(t)
	query := func(sql string) string {
		t.Helper()
		out, err := c.Run(t.Context(), "psql", "-d", database, "-XAtqc", sql)
		if err != nil {
			t.Fatalf("%s: %v: %s", sql, err, out)
		}
		return out
	}
	query("CREATE TABLE kept (n int); INSERT INTO kept VALUES (7)")
	c.Kill(t)
	c.Restart(t)
	if got := query("SELECT n FROM kept"); got != "7" {
		t.Errorf("after the restart: %q", got)
	}
}

func TestPgBouncer(t *testing.T) {
	c := testservers.Postgres(t)
	through := testservers.PgBouncer(t, c.Database(t))
	if out, err := c.Run(t.Context(), "psql", "-d", through, "-XAtqc", "SELECT 6*7"); err != nil || out != "42" {
		t.Errorf("through the pooler: %q, %v", out, err)
	}
}

// After a silence, old connections are dead without a word, and new ones work.
func TestSilentProxy(t *testing.T) {
	server := testservers.Redis(t)
	proxy := testservers.NewProxy(t, server.Address())
	u, err := url.Parse(proxy.URL(t, server.URL()))
	if err != nil {
		t.Fatal(err)
	}
	connect := func() net.Conn {
		t.Helper()
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", u.Host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	ping := func(conn net.Conn, patience time.Duration) error {
		_ = conn.SetDeadline(time.Now().Add(patience))
		if _, err := conn.Write([]byte("PING\r\n")); err != nil {
			return err
		}
		_, err := conn.Read(make([]byte, 7))
		return err
	}
	old := connect()
	if err := ping(old, time.Minute); err != nil {
		t.Fatal(err)
	}
	proxy.Silence()
	meanwhile := connect()
	for _, conn := range []net.Conn{old, meanwhile} {
		if err := ping(conn, 20*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("in the silence: %v", err)
		}
	}
	proxy.EndSilence()
	if err := ping(old, 20*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the old connection after the silence: %v", err)
	}
	if err := ping(meanwhile, time.Minute); err != nil {
		t.Errorf("the new connection after the silence: %v", err)
	}
}
