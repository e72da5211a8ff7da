package redisstore_test

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// createKeyed creates the stream with one partition and the group "g".
func (s *subject) createKeyed(tb testing.TB, config rheo.GroupConfig) {
	tb.Helper()
	s.createStream(tb, "orders", 1)
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	if _, err := s.orders.EnsureGroup(tb.Context(), "g", &config); err != nil {
		tb.Fatal(err)
	}
}

func (s *subject) appendKeyed(tb testing.TB, n int, key func(i int) string) {
	tb.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = key(i)
	}
	for batch := range slices.Chunk(events, 1000) {
		s.appendEvents(tb, batch...)
	}
}

func oneKey(key string) func(int) string { return func(int) string { return key } }

// fetchPast fetches until it gets events, or a fetch skips none.
func (s *subject) fetchPast(tb testing.TB, n int) []*rheo.Delivery {
	tb.Helper()
	for {
		deliveries, report, err := s.Fetch(tb.Context(), fetchRequest("g", n))
		if err != nil {
			tb.Fatal(err)
		}
		if len(deliveries) > 0 || report.Skipped == 0 {
			return deliveries
		}
	}
}

func (s *subject) retry(tb testing.TB, delay time.Duration, deliveries ...*rheo.Delivery) {
	tb.Helper()
	how := store.Settlement{Outcome: store.Retry, Delay: delay, Reason: "later"}
	if err := joinErrors(s.Settle(tb.Context(), settleRequest(how, deliveries...))); err != nil {
		tb.Fatal(err)
	}
}

// failAll lets all events that a fetch can get wait for an hour.
func (s *subject) failAll(tb testing.TB) {
	tb.Helper()
	for deliveries := s.fetchPast(tb, 1000); len(deliveries) > 0; deliveries = s.fetchPast(tb, 1000) {
		s.retry(tb, time.Hour, deliveries...)
	}
}

func expectSequences(t *testing.T, what string, deliveries []*rheo.Delivery, want ...int64) {
	t.Helper()
	if got := sequencesOf(deliveries); !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// waitingScenes has the ways in which many events wait.
var waitingScenes = map[string]struct {
	config rheo.GroupConfig
	key    func(i int) string
}{
	"retries of many keys": {rheo.GroupConfig{}, strconv.Itoa},
	"behind one key":       {rheo.GroupConfig{Ordering: rheo.OrderingKey}, oneKey("a")},
	"behind two keys":      {rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(i int) string { return strconv.Itoa(i % 2) }},
}

// TestWaitingIsFree lists the commands of the scripts beside 100 and 11,000 waiting events. They must be the same, and none may search the whole
// pending list.
func TestWaitingIsFree(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, scene := range waitingScenes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := testservers.OwnRedis(t)
			var commands [2][]string
			for i, n := range []int{100, 11_000} {
				clock := newTestClock()
				s := openSubject(t, newClient(t, server.URL()), redisstore.Options{Clock: clock, WithoutBlockingReads: true})
				s.createKeyed(t, scene.config)
				s.appendKeyed(t, n, scene.key)
				s.failAll(t)
				s.appendKeyed(t, 2, func(i int) string { return fmt.Sprint("healthy ", i) })
				s.retry(t, time.Minute, s.fetchPast(t, 1)...)
				expectSequences(t, "a healthy event", s.fetchPast(t, 10), int64(n+2))
				clock.advance(2 * time.Minute)

				m := newMonitor(t, server)
				s.expectDue(t, []store.GroupName{{Stream: "orders", Group: "g"}}, 1)
				if info, err := s.orders.Group("g").Info(t.Context()); err != nil || info.Retrying != int64(n+2) {
					t.Errorf("%d events are retrying, %v", info.Retrying, err)
				}
				deliveries := s.fetchEvents(t, "g", 10)
				expectSequences(t, "a retry and an expired lease", deliveries, int64(n+1), int64(n+2))
				s.acknowledge(t, deliveries...)
				commands[i] = m.readScriptCommands(t, s)
				_ = m.conn.Close()
			}
			if !slices.Equal(commands[0], commands[1]) {
				t.Errorf("beside few events the scripts run\n%v\nand beside many\n%v", commands[0], commands[1])
			}
		})
	}
}

// TestParkedEventsCostNoCommandForEachKey fetches events of 100 keys that the group has had before.
func TestParkedEventsCostNoCommandForEachKey(t *testing.T) {
	t.Parallel()
	const keys = 100
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{Clock: newTestClock(), WithoutBlockingReads: true})
	s.createKeyed(t, rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendKeyed(t, 100, oneKey("a"))
	s.failAll(t)
	s.appendKeyed(t, 2*keys, func(i int) string { return strconv.Itoa(i % keys) })
	s.acknowledge(t, s.fetchEvents(t, "g", keys)...)
	m := newMonitor(t, server)
	n := len(s.fetchEvents(t, "g", keys))
	if commands := m.readScriptCommands(t, s); n != keys || len(commands) > keys/3 {
		t.Errorf("a fetch of %d events has run %v", n, commands)
	}
}

// TestBacklogOfClosedKeyIsNotRewritten fetches as a consumer under RatePerKey does, while a key with a backlog is closed and opened again and again.
// To park an event takes three writes: into the pending list, the hash and the sorted set. No further write may follow while it waits.
func TestBacklogOfClosedKeyIsNotRewritten(t *testing.T) {
	t.Parallel()
	const backlog = 3000
	server := testservers.OwnRedis(t)
	clock := newTestClock()
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{Clock: clock, WithoutBlockingReads: true})
	s.createKeyed(t, rheo.GroupConfig{})
	s.appendKeyed(t, backlog, oneKey("large"))
	m := newMonitor(t, server)
	fetch := func(closed map[string]int64) []*rheo.Delivery {
		request := fetchRequest("g", 10)
		request.Turns = &store.Turns{New: 1000, PerKey: 1, Closed: closed}
		deliveries, _, err := s.Fetch(t.Context(), request)
		if err != nil {
			t.Fatal(err)
		}
		return deliveries
	}
	const rounds = 20
	for i := range int64(rounds) {
		deliveries := fetch(nil)
		expectSequences(t, "the open key", deliveries, i+1)
		s.acknowledge(t, deliveries...)
		expectSequences(t, "the closed key", fetch(map[string]int64{"large": clock.Now().Add(time.Second).UnixMicro()}))
		clock.advance(2 * time.Second)
	}
	writes := countEventWrites(m.readLines(t, s, "end"))
	for sequence := rounds + 1; sequence <= backlog; sequence++ {
		if n := writes[sequence]; n < 1 || n > 3 {
			t.Fatalf("event %d was written %d times, want 1 to 3", sequence, n)
		}
	}
}

// eventWrites has the commands that write events, and the form in which their arguments name a sequence.
var eventWrites = map[*regexp.Regexp]*regexp.Regexp{
	regexp.MustCompile(`"XCLAIM" "[^"]*" "[^"]*" "[^"]*" "0"(.*?) "[A-Z]+"`): regexp.MustCompile(`"(\d+)(?:-0)?"`),
	regexp.MustCompile(`"HSET" "[^"]*parked:g"(.*)`):                         regexp.MustCompile(`"(\d+)" "[^"]{18,}"`),
	regexp.MustCompile(`"ZADD" "[^"]*lanes:g"(.*)`):                          regexp.MustCompile(`"[^"]{32}(\d{16})"`),
}

// countEventWrites returns how often each sequence is written in the lines of a monitor.
func countEventWrites(lines []string) map[int]int {
	writes := make(map[int]int)
	for _, line := range lines {
		for command, argument := range eventWrites {
			found := command.FindStringSubmatch(line)
			if found == nil {
				continue
			}
			for _, match := range argument.FindAllStringSubmatch(found[1], -1) {
				sequence, _ := strconv.Atoi(match[1])
				writes[sequence]++
			}
		}
	}
	return writes
}

// readScriptCommands returns the names of the commands that scripts have run.
func (m *monitor) readScriptCommands(t *testing.T, s *subject) (names []string) {
	t.Helper()
	for _, line := range m.readLines(t, s, "end") {
		_, command, isScript := strings.Cut(line, " lua] ")
		words := strings.Fields(command)
		if !isScript || words[0] == `"TIME"` {
			continue
		}
		if strings.Contains(command, `"IDLE"`) && words[len(words)-1] != `"consumer"` {
			t.Errorf("this command steps over all events that wait: %s", command)
		}
		names = append(names, words[0])
	}
	return names
}

func TestDueEventsComeInTheirOrder(t *testing.T) {
	t.Parallel()
	for _, key := range []func(int) string{oneKey(""), oneKey("a"), strconv.Itoa} {
		const n = 100
		clock := newTestClock()
		s := newSubject(t, redisstore.Options{Clock: clock})
		s.createKeyed(t, rheo.GroupConfig{})
		s.appendKeyed(t, n, key)
		for _, d := range s.fetchPast(t, n) {
			s.retry(t, time.Duration(n+1-d.Sequence)*time.Minute, d)
		}
		clock.advance(time.Minute - time.Millisecond)
		expectSequences(t, "before the first is due", s.fetchPast(t, 1))
		clock.advance(time.Hour)
		for sequence := int64(n); sequence > n-60; sequence-- {
			deliveries := s.fetchPast(t, 1)
			expectSequences(t, "the next one", deliveries, sequence)
			s.acknowledge(t, deliveries...)
		}
		expectSequences(t, "before the others are due", s.fetchPast(t, 1))
	}
}

// TestEverybodyGetsATurn has 300 due events of one key, a few of two others, and new events.
func TestEverybodyGetsATurn(t *testing.T) {
	t.Parallel()
	want := map[string]int{"new": 6, "large": 2, "0": 2, "1": 2}
	for _, size := range []int{1, 12} {
		clock := newTestClock()
		s := newSubject(t, redisstore.Options{Clock: clock})
		s.createKeyed(t, rheo.GroupConfig{})
		s.appendKeyed(t, 300, oneKey("large"))
		s.failAll(t)
		clock.advance(time.Minute)
		s.appendKeyed(t, 10, func(i int) string { return strconv.Itoa(i % 2) })
		s.failAll(t)
		clock.advance(2 * time.Hour)
		s.appendKeyed(t, 50, oneKey("new"))
		got := make(map[string]int)
		for range 12 / size {
			for _, d := range s.fetchPast(t, size) {
				got[d.Key]++
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("fetches of %d have returned %v, want %v", size, got, want)
		}
	}
}

func TestFloodOfOneKey(t *testing.T) {
	t.Parallel()
	const n = 10_500
	s := newSubject(t, redisstore.Options{Clock: newTestClock()})
	s.createKeyed(t, rheo.GroupConfig{MaxPerKey: 2})
	s.appendKeyed(t, n, oneKey("large"))
	s.appendKeyed(t, 1, oneKey("small"))
	first := s.fetchPast(t, 10)
	expectSequences(t, "the first fetch", first, 1, 2)
	expectSequences(t, "the other key", s.fetchPast(t, 10), n+1)
	s.acknowledge(t, first[1])
	expectSequences(t, "after one has finished", s.fetchPast(t, 10), 3)
}

func TestLapsesSayWhetherEventsAreParked(t *testing.T) {
	t.Parallel()
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createKeyed(t, rheo.GroupConfig{})
	expectParked := func(when string, want bool) {
		t.Helper()
		_, err := strconv.ParseInt(fmt.Sprint(s.do(t, "hget", s.key("g:g"), "lapses")), 10, 64)
		keys := s.do(t, "exists", s.key("parked:g"), s.key("lanes:g"), s.key("turns:g"))
		if (err != nil) != want || (keys != int64(0)) != want {
			t.Errorf("%s: the field is no number: %v; %v keys of lanes; want parked events: %t", when, err, keys, want)
		}
	}
	s.appendKeyed(t, 64, strconv.Itoa)
	s.failAll(t)
	expectParked("with 64 retries", false)
	s.appendKeyed(t, 1, strconv.Itoa)
	s.failAll(t)
	expectParked("with 65 retries", true)
	clock.advance(2 * time.Hour)
	if err := joinErrors(s.Renew(t.Context(), renewRequest(time.Second, s.fetchPast(t, 1)...))); err != nil {
		t.Fatal(err)
	}
	expectParked("after a renewal", true)
	s.fetchPast(t, 100)
	expectParked("after the last one was leased", false)
}

// TestLostLanes removes each key of the lanes, as an eviction does. The events must still come, in order.
func TestLostLanes(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, key := range []string{"parked:g", "lanes:g", "turns:g"} {
		const n = 1100
		clock := newTestClock()
		s := newSubject(t, redisstore.Options{Clock: clock})
		s.createKeyed(t, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		s.appendKeyed(t, n, oneKey("a"))
		s.failAll(t)
		s.do(t, "del", s.key(key))
		s.appendKeyed(t, 1, oneKey("a"))
		clock.advance(2 * time.Hour)
		s.expectAllInOrder(t, "without "+key, n+1)
	}
}

// TestOrderingChangesWhileParked has more parked events of one key than a fetch sorts again. The first one is due last.
func TestOrderingChangesWhileParked(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingKey, rheo.OrderingPartition} {
		const n = 1100
		clock := newTestClock()
		s := newSubject(t, redisstore.Options{Clock: clock})
		s.createKeyed(t, rheo.GroupConfig{})
		s.appendKeyed(t, n, oneKey("a"))
		s.retry(t, 3*time.Hour, s.fetchPast(t, 1)...)
		s.failAll(t)
		s.setOrdering(t, ordering)
		s.appendKeyed(t, 1, oneKey("a"))
		clock.advance(2 * time.Hour)
		expectSequences(t, "before the first is due", s.fetchPast(t, 10))
		clock.advance(2 * time.Hour)
		s.expectAllInOrder(t, string(ordering), n+1)
	}
}

func (s *subject) expectAllInOrder(t *testing.T, what string, n int) {
	t.Helper()
	var got []int64
	for deliveries := s.fetchPast(t, 500); len(deliveries) > 0; deliveries = s.fetchPast(t, 500) {
		got = append(got, sequencesOf(deliveries)...)
		s.acknowledge(t, deliveries...)
	}
	if len(got) != n || !slices.IsSorted(got) {
		t.Errorf("%s: %d of %d events have come; in order: %t", what, len(got), n, slices.IsSorted(got))
	}
}

// TestReplayOfManyWaiting replays more pending events than one script removes.
func TestReplayOfManyWaiting(t *testing.T) {
	t.Parallel()
	const n = 4500
	s := newSubject(t, redisstore.Options{Clock: newTestClock()})
	s.createKeyed(t, rheo.GroupConfig{})
	s.appendKeyed(t, n, strconv.Itoa)
	s.failAll(t)
	all := map[int][]store.Range{0: {{From: 1, To: n}}}
	if count, err := s.Repair(t.Context(), store.RepairRequest{Stream: "orders", Group: "g", Action: store.Replay, Ranges: all}); err != nil || count != n {
		t.Fatalf("%d events were replayed, %v", count, err)
	}
	s.expectAllInOrder(t, "after the replay", n)
}

// BenchmarkWaiting appends, fetches and acknowledges healthy events in batches of 100, beside events that wait.
func BenchmarkWaiting(b *testing.B) {
	for name, scene := range waitingScenes {
		for _, waiting := range []int{0, 1_000_000} {
			b.Run(fmt.Sprint(name, "/", waiting), func(b *testing.B) {
				s := openSubject(b, newClient(b, testservers.OwnRedis(b, "appendonly", "no").URL()), redisstore.Options{AllowDataLoss: true})
				s.createKeyed(b, scene.config)
				s.appendKeyed(b, waiting, scene.key)
				s.failAll(b)
				before := s.readServerTime(b)
				for b.Loop() {
					s.appendKeyed(b, 100, func(i int) string { return "healthy " + strconv.Itoa(i) })
					s.acknowledge(b, s.fetchEvents(b, "g", 100)...)
				}
				b.ReportMetric((s.readServerTime(b)-before)*1e6/float64(100*b.N), "server-µs/event")
				b.ReportMetric(float64(100*b.N)/b.Elapsed().Seconds(), "events/s")
			})
		}
	}
}
