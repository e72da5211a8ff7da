package redisstore_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// createGroups creates two streams with 16 partitions and this number of groups each.
func (s *subject) createGroups(t *testing.T, count int) []store.GroupName {
	t.Helper()
	var all []store.GroupName
	names := make([]string, count)
	for _, stream := range []string{"orders", "payments"} {
		for i := range names {
			names[i] = fmt.Sprint("g", i)
			all = append(all, store.GroupName{Stream: stream, Group: names[i]})
		}
		s.createStream(t, stream, 16, names...)
	}
	return all
}

func (s *subject) expectDue(t *testing.T, groups []store.GroupName, want int) {
	t.Helper()
	due, err := s.FindDue(t.Context(), groups)
	if err != nil || len(due) != want {
		t.Fatalf("%d groups are due, %v; want %d", len(due), err, want)
	}
}

// An idle process calls FindDue each second, and KeepAlive and Streams each minute. Their commands do not grow with 200 groups, except
// that one command has room for the keys of only about 1,000 partitions.
func TestIdleCallsTakeFewCommands(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{WithoutBlockingReads: true})
	groups := s.createGroups(t, 100)
	s.expectDue(t, groups, 0) // the server learns the script
	s.appendEvents(t, newEvents(1)...)
	m := newMonitor(t, server)
	s.expectDue(t, groups, 100)
	if commands := m.readCommands(t, s, "end"); len(commands) != 4 {
		t.Errorf("3,200 partitions took %d commands: %v", len(commands), commands)
	}
	s.expectDue(t, groups[:50], 50)
	if commands := m.readCommands(t, s, "end"); len(commands) != 1 {
		t.Errorf("800 partitions took %d commands: %v", len(commands), commands)
	}
	for round := range 2 { // the server learns the scripts in the first round
		_, err := s.Streams(t.Context(), "orders", "payments")
		if err := errors.Join(err, s.KeepAlive(t.Context(), groups)); err != nil {
			t.Fatal(err)
		}
		if commands := m.readCommands(t, s, "end"); round > 0 && len(commands) != 3 {
			t.Errorf("Streams and KeepAlive took %d commands, want 3", len(commands))
		}
	}
}

// Some clusters look like a single server to the client, but do not allow a script with keys of several slots.
func TestFindDueWithoutAClusterClient(t *testing.T) {
	t.Parallel()
	bus, err := testservers.ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	server := testservers.OwnRedis(t, "cluster-enabled", "yes", "cluster-port", strconv.Itoa(bus), "cluster-require-full-coverage", "no")
	if out, err := server.Run(t.Context(), "CLUSTER", "ADDSLOTSRANGE", "0", "16383"); err != nil || out != "OK" {
		t.Fatal(out, err)
	}
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{WithoutBlockingReads: true})
	await.Until(t, "the cluster is ready", func() bool {
		info, err := server.Run(t.Context(), "CLUSTER", "INFO")
		return err == nil && strings.Contains(info, "cluster_state:ok")
	})
	groups := s.createGroups(t, 3)
	s.expectDue(t, groups, 0)
	s.appendEvents(t, newEvents(1)...)
	s.expectDue(t, groups, 3)
}
