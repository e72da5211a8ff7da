package cli

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

func TestSet(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "orders", "--max-age", "7d")
		s.ok("group", "create", "orders", "billing", "--ordering", "none")
		s.refused(exitFailed, `no stream "ordres"; did you mean orders?`, "stream", "set", "ordres", "--max-age", "30d")
		s.refused(exitFailed, `no group "biling"; did you mean billing?`, "group", "set", "orders", "biling", "--max-attempts", "3")
		s.refused(exitUsage, "at least one setting", "stream", "set", "orders", "--json")
		s.refused(exitUsage, "--type has no value", "group", "set", "orders", "billing", "--type", "")
		s.refused(exitUsage, "unknown flag", "group", "set", "orders", "billing", "--start", "end")
		if lists := s.ok("stream", "list") + s.ok("group", "list", "orders"); strings.Contains(lists, "ordres") || strings.Contains(lists, "biling") {
			s.t.Errorf("a wrong name was created:\n%s", lists)
		}

		contains(s.t, s.run("stream", "set", "orders", "--max-age", "30d").stderr, "MaxAge, old 7d, new 30d", "can only raise a limit")
		contains(s.t, s.ok("stream", "info", "orders"), "last changed ", "- MaxAge from 7d to 30d")
		contains(s.t, s.run("group", "set", "orders", "billing", "--max-attempts", "3").stderr, "dead letters sooner")
		contains(s.t, s.ok("group", "info", "orders", "billing"), "- MaxAttempts from 25 to 3")
		contains(s.t, s.ok("group", "set", "orders", "billing", "--ordering", "key"), "changed group billing")
		contains(s.t, s.ok("group", "set", "orders", "billing", "--ordering", "key"), "already has these settings")
		var info groupWithLimits
		s.json(&info, "group", "info", "orders", "billing")
		if c := info.LastChange; c == nil || c.Process == "" || c.Settings[0] != (rheo.SettingChange{Name: "Ordering", Old: "none", New: "key"}) {
			s.t.Errorf("the last change is %+v", c)
		}
	})
}

func TestSetLowersAndRestoresLimits(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		s.ok("stream", "create", "orders", "--max-age", "30d", "--max-events", "100", "--abandoned-after", "30d")
		setLowLimits := func() {
			s.t.Helper()
			s.ok("stream", "set", "orders", "--max-age", "1h", "--max-events", "10", "--abandoned-after", "2h")
			var info rheo.StreamInfo
			s.json(&info, "stream", "info", "orders")
			if c := info.Config; c.MaxAge != time.Hour || c.MaxEvents != 10 || c.AbandonedAfter != 2*time.Hour {
				s.t.Errorf("the stream has %+v", c)
			}
		}
		setLowLimits()
		s.ok("stream", "set", "orders", "--max-age", "none", "--max-events", "none", "--abandoned-after", "none")
		setLowLimits()
	})
}

// The service has the directory open, so the commands go through its socket.
func TestSetBesideAService(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	store := filestore.New(strings.TrimPrefix(s.store, "file:"), nil)
	defer store.Close()
	service := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), ProcessName: "service"})
	start := func() *rheo.Group {
		orders, err := service.EnsureStream(t.Context(), "orders", nil)
		if err != nil {
			t.Fatal(err)
		}
		billing, err := orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{MaxAttempts: 5, Revision: 2})
		if err != nil {
			t.Fatal(err)
		}
		return billing
	}
	start()
	contains(t, s.run("group", "set", "orders", "billing", "--max-attempts", "50").stderr, "old 5, new 50", "a Revision above 2")
	billing := start()
	contains(t, s.ok("group", "info", "orders", "billing"), "50 attempts", "settings of revision 2", "- MaxAttempts from 5 to 50")

	if r := s.run("group", "delete", "orders", "billing"); strings.Contains(r.stderr, "Consumers") {
		t.Errorf("without consumers: %s", r.stderr)
	}
	s.stdin = "1"
	s.ok("append", "orders")
	receiver := rheo.NewReceiver(billing, nil)
	defer receiver.Close()
	if _, err := receiver.Receive(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	s.refused(exitUsage, "Consumers of group billing are running", "group", "delete", "orders", "billing")
	s.refused(exitUsage, "Consumers of group billing are running", "stream", "delete", "orders")
}
