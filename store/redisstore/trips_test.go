package redisstore_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// monitor is a connection on which the server lists all commands that it receives.
type monitor struct {
	conn net.Conn
	in   *bufio.Reader
}

func newMonitor(t *testing.T, server *testservers.RedisServer) *monitor {
	t.Helper()
	conn, err := net.Dial("tcp", server.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if _, err := fmt.Fprint(conn, "MONITOR\r\n"); err != nil {
		t.Fatal(err)
	}
	m := &monitor{conn: conn, in: bufio.NewReader(conn)}
	if line, err := m.in.ReadString('\n'); err != nil || line != "+OK\r\n" {
		t.Fatalf("%q, %v", line, err)
	}
	return m
}

// readLines sends an ECHO with the mark, and returns what the server has listed before it.
func (m *monitor) readLines(t *testing.T, s *subject, mark string) (lines []string) {
	t.Helper()
	s.do(t, "echo", mark)
	if err := m.conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	for {
		line, err := m.in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(line, `"`+mark+`"`) {
			return lines
		}
		lines = append(lines, line)
	}
}

// readCommands returns the commands that clients have sent. It leaves out the commands of scripts.
func (m *monitor) readCommands(t *testing.T, s *subject, mark string) (commands []string) {
	t.Helper()
	for _, line := range m.readLines(t, s, mark) {
		if !strings.Contains(line, " lua] ") {
			_, command, _ := strings.Cut(line, "] ")
			commands = append(commands, strings.Fields(command)[0])
		}
	}
	return commands
}

// Each operation sends one command to each partition that it needs, however large the batch is.
func TestRoundTrips(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnRedis(t)
	o, err := redis.ParseURL(server.URL())
	if err != nil {
		t.Fatal(err)
	}
	o.ReadTimeout = patience // the requests are large, and a repeated one would count twice
	s := openSubject(t, closeLater(t, redis.NewClient(o)), redisstore.Options{WithoutBlockingReads: true})
	ctx := t.Context()
	s.createStream(t, "one", 1, "g", "filtered")
	s.createStream(t, "orders", 4, "g")
	m := newMonitor(t, server)
	var deliveries []*rheo.Delivery
	fetch := func(stream string, n int) func() error {
		return func() (err error) {
			r := fetchRequest("g", n)
			r.Stream = stream
			deliveries, _, err = s.Fetch(ctx, r)
			return err
		}
	}
	appendTo := func(stream string, n int) func() error {
		return func() error { _, err := s.client.Stream(stream).Append(ctx, newEvents(n)...); return err }
	}
	renew := func() error { return joinErrors(s.Renew(ctx, renewRequest(time.Minute, deliveries...))) }
	settle := func() error {
		r := settleRequest(store.Settlement{Reason: "reason"}, deliveries...)
		for i := range r.Settlements {
			r.Settlements[i].Outcome = []store.Outcome{store.Acknowledge, store.Retry, store.Reject, store.Release}[i%4]
			r.Settlements[i].Delay = time.Duration(i%3) * time.Hour
		}
		return joinErrors(s.Settle(ctx, r))
	}
	steps := []struct {
		name string
		want int
		do   func() error
	}{
		{"append of 1", 1, appendTo("one", 1)},
		{"append of 1000", 1, appendTo("one", 1000)},
		{"append of 4000 to four partitions", 4, appendTo("orders", 4000)},
		{"fetch of 1", 1, fetch("one", 1)},
		{"fetch of 500", 1, fetch("one", 500)},
		{"renewal of 500", 1, renew},
		{"settlement of 500", 1, settle},
		{"fetch of 5000", 1, fetch("one", 5000)},
		{"fetch of nothing", 1, fetch("one", 10)},
		{"fetch with a filter", 6, func() error { // it looks for events that come again, reads four pages, and leases
			r := fetchRequest("filtered", 10)
			r.Stream, r.Where = "one", []store.Predicate{{Field: "payload", Path: []string{"n"}, Op: "=", Values: []any{json.Number("500")}}}
			_, _, err := s.Fetch(ctx, r)
			return err
		}},
		{"fetch from one of four partitions", 1, fetch("orders", 100)},
		{"fetch from all four partitions", 4, fetch("orders", 10_000)},
		{"renewal in four partitions", 4, renew},
		{"settlement in four partitions", 4, settle},
		{"fetch of nothing from four partitions", 4, func() error {
			for { // until all events that were available again at once are leased
				if err := fetch("orders", 10_000)(); err != nil || len(deliveries) == 0 {
					return err
				}
				m.readCommands(t, s, "again")
			}
		}},
		{"description of a group with four partitions, and its processes", 5 + 1, func() error {
			_, err := s.orders.Group("g").Info(ctx)
			return err
		}},
	}
	for round := range 2 { // the server learns the scripts in the first round
		for i, step := range steps {
			m.readCommands(t, s, fmt.Sprint("begin-", round, i))
			if err := step.do(); err != nil {
				t.Fatalf("%s: %v", step.name, err)
			}
			commands := m.readCommands(t, s, fmt.Sprint("end-", round, i))
			if round > 0 && len(commands) != step.want {
				t.Errorf("%s took %d commands, want %d: %v", step.name, len(commands), step.want, commands)
			}
		}
		for _, stream := range []string{"one", "orders"} {
			if err := s.client.Stream(stream).Group("g").Seek(context.WithoutCancel(ctx), rheo.Beginning); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// If another fetch has most keys of a partition, a fetch does not read far ahead for the few free ones. Later fetches still find them.
func TestFetchStopsAtManyBusyKeys(t *testing.T) {
	t.Parallel()
	const keys = 40
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1)
	if err := s.EnsureGroup(t.Context(), "orders", "g", rheo.GroupConfig{Ordering: rheo.OrderingKey}, []int64{0}); err != nil {
		t.Fatal(err)
	}
	events := newEvents(2*keys + 1)
	for i := range 2 * keys {
		events[i].Key = fmt.Sprint(i % keys)
	}
	s.appendEvents(t, events...)
	s.fetchEvents(t, "g", keys)
	for _, want := range []struct{ passed, leased int }{{16, 0}, {16, 0}, {8, 1}} {
		deliveries, report, err := s.Fetch(t.Context(), fetchRequest("g", 10))
		if err != nil || int(report.Skipped) != want.passed || len(deliveries) != want.leased {
			t.Fatalf("the fetch passes %d events and leases %d, want %+v: %v", report.Skipped, len(deliveries), want, err)
		}
	}
}

// Only a busy key is a reason to read more events than a fetch wants.
func TestFetchWithoutBusyKeysReadsOnlyItsEvents(t *testing.T) {
	t.Parallel()
	const wanted = 10
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{WithoutBlockingReads: true})
	s.createKeyed(t, rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendEvents(t, newEvents(200)...)
	m := newMonitor(t, server)
	s.fetchEvents(t, "g", wanted)
	read := 0
	for _, line := range m.readLines(t, s, "fetched") {
		_, count, hasCount := strings.Cut(line, `"COUNT" `)
		if hasCount && strings.Contains(line, `"XRANGE"`) {
			n, err := strconv.Atoi(strings.Trim(count, "\"\r\n"))
			if err != nil {
				t.Fatal(err)
			}
			read += n
		}
	}
	if read != wanted {
		t.Errorf("a fetch of %d events has read %d", wanted, read)
	}
}

// A fetch tries two partitions, and then asks all others in one pipeline whether they have events.
func TestIdlePartitionsShareARoundTrip(t *testing.T) {
	t.Parallel()
	s := openSubject(t, newClient(t, testservers.OwnRedis(t).URL()), redisstore.Options{WithoutBlockingReads: true})
	s.createStream(t, "orders", 16, "g")
	s.fetchEvents(t, "g", 10) // the store learns the group, and the server the scripts
	const allowed = 3
	trips := &countCommands{reached: func() {}} // a pipeline counts once
	trips.left.Store(allowed)
	s.redis.AddHook(trips)
	s.fetchEvents(t, "g", 10)
	if left := trips.left.Load(); left != 0 {
		t.Errorf("a fetch from 16 idle partitions took %d round trips, want %d", allowed-left, allowed)
	}
}
