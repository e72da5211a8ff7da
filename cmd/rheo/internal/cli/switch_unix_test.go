//go:build unix

package cli

import (
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestSwitch(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	checkSwitch(t, newPostgres(t))
}

func TestSwitchOnMySQL(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.MySQL(t)
	checkSwitch(t, &shellOf{t: t, store: "mysql://root@/" + server.CreateDatabase(t) + "?socket=" + server.Socket()})
}

func checkSwitch(t *testing.T, s *shellOf) {
	t.Helper()
	s.ok("migrate")
	s.ok("stream", "create", "orders")
	s.ok("group", "create", "orders", "billing")
	s.ok("group", "create", "orders", "mail")
	const advice = "rheo switch rows"
	if out := s.run("doctor").stdout; strings.Contains(out, advice) {
		t.Errorf("doctor advises a switch in a new database:\n%s", out)
	}

	contains(t, s.ok("switch", "ledgers"), "switched group billing of stream orders to ledgers", "group mail", "all groups use ledgers")
	contains(t, s.run("doctor").stdout, "2 groups", advice)
	contains(t, s.ok("switch", "rows", "orders", "mail", "--json"), `{"stream":"orders","group":"mail","layout":"rows"}`)
	contains(t, s.ok("switch", "rows", "orders", "mail"), "already uses rows")
	contains(t, s.run("doctor").stdout, `"billing"`, advice)
	contains(t, s.ok("switch", "rows"), "group billing")
	if out := s.run("doctor").stdout; strings.Contains(out, advice) {
		t.Errorf("doctor advises a switch after it:\n%s", out)
	}

	contains(t, s.run("switch", "columns").stderr, "columns")
	contains(t, s.run("switch", "rows", "orders").stderr, "name a stream and a group")
	contains(t, s.run("switch", "rows", "orders", "missing").stderr, `no group "missing"`)
}
