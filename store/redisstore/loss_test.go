package redisstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// key returns a key of partition 0 of the stream "orders".
func (s *subject) key(rest string) string { return s.prefix + ":{orders:0}:" + rest }

// do sends a command to Redis.
func (s *subject) do(tb testing.TB, command ...any) any {
	tb.Helper()
	reply, err := s.redis.Do(tb.Context(), command...).Result()
	if err != nil && !errors.Is(err, redis.Nil) {
		tb.Fatalf("%v: %v", command, err)
	}
	return reply
}

// calls returns all calls that need a partition of the stream "orders".
func (s *subject) calls(ctx context.Context, d *rheo.Delivery) map[string]func() error {
	return map[string]func() error{
		"stream info": func() error { _, err := s.orders.Info(ctx); return err },
		"append":      func() error { _, err := s.orders.Append(ctx, rheo.Event{}); return err },
		"read":        func() error { _, err := s.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 10}); return err },
		"query":       func() error { _, err := rheo.Collect(s.orders.Query(ctx, rheo.Filter{}, nil)); return err },
		"fetch":       func() error { _, _, err := s.Fetch(ctx, fetchRequest("g", 10)); return err },
		"settle":      func() error { return joinErrors(s.Settle(ctx, settleRequest(acknowledge, d))) },
		"group info":  func() error { _, err := s.orders.Group("g").Info(ctx); return err },
		"replay": func() error {
			ranges := map[int][]store.Range{0: {{From: 1, To: 100}}}
			_, err := s.Repair(ctx, store.RepairRequest{Action: store.Replay, Stream: "orders", Group: "g", Ranges: ranges})
			return err
		},
		"seek": func() error { return s.Seek(ctx, "orders", "g", []int64{0}) },
	}
}

// createProgress creates a stream with ten events. The group "g" has acknowledged the first three, and holds a lease for the
// fourth.
func (s *subject) createProgress(tb testing.TB) *rheo.Delivery {
	tb.Helper()
	s.createStream(tb, "orders", 1, "g")
	s.appendEvents(tb, newEvents(10)...)
	deliveries := s.fetchEvents(tb, "g", 4)
	s.acknowledge(tb, deliveries[:3]...)
	return deliveries[3]
}

func (s *subject) acknowledge(tb testing.TB, deliveries ...*rheo.Delivery) {
	tb.Helper()
	if err := joinErrors(s.Settle(tb.Context(), settleRequest(acknowledge, deliveries...))); err != nil {
		tb.Fatal(err)
	}
}

// checkErrors fails the test unless all calls return an error of this kind that contains the text. It leaves out some calls.
func checkErrors(t *testing.T, calls map[string]func() error, kind error, text string, except ...string) {
	t.Helper()
	for name, call := range calls {
		if slices.Contains(except, name) {
			continue
		}
		if err := call(); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v; want %v with the text %q", name, err, kind, text)
		}
	}
}

func TestRedisCameBackEmpty(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	calls := s.calls(t.Context(), s.createProgress(t))
	server.Kill(t)
	checkErrors(t, calls, rheo.ErrUnavailable, "cannot reach Redis")
	server.Empty(t)
	server.Restart(t)
	await.Until(t, "the client has a connection again", func() bool { return s.Ping(t.Context()) == nil })
	// A settle looks only at the group, which does not exist either.
	checkErrors(t, calls, rheo.ErrNotFound, "stream does not exist", "settle")
	if err := calls["settle"](); !errors.Is(err, rheo.ErrNotFound) {
		t.Errorf("settle: %v", err)
	}
	s.createProgress(t) // the stream can be created again
}

func TestLostPartition(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	calls := s.calls(t.Context(), s.createProgress(t))
	s.do(t, "del", s.key("meta"))
	checkErrors(t, calls, rheo.ErrRefused, s.key("meta"), "settle")
	if _, err := s.client.EnsureStream(t.Context(), "orders", nil); err != nil {
		t.Errorf("EnsureStream does not see that the stream exists: %v", err)
	}
	checkErrors(t, calls, rheo.ErrRefused, s.key("meta"), "settle")
}

func TestLostLog(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	calls := s.calls(t.Context(), s.createProgress(t))
	s.do(t, "del", s.key("log"))
	checkErrors(t, calls, rheo.ErrRefused, s.key("log"), "stream info")
	if n := s.do(t, "exists", s.key("log")); n != int64(0) {
		t.Error("a call has created the log again, without its events")
	}
}

// If the hash of all streams is lost, EnsureStream creates it again and finds the events of the stream.
func TestLostRegistry(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createProgress(t)
	s.do(t, "del", s.prefix+":streams", s.key("meta"))
	other := openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix})
	if _, err := other.orders.Info(t.Context()); !errors.Is(err, rheo.ErrNotFound) {
		t.Fatalf("%v", err)
	}
	if _, err := other.client.EnsureStream(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	if stored := other.appendEvents(t, rheo.Event{}); stored[0].Sequence != 11 {
		t.Errorf("%+v", stored)
	}
}

func TestLostGroupState(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	calls := s.calls(t.Context(), s.createProgress(t))
	s.do(t, "del", s.key("g:g"))
	checkErrors(t, calls, rheo.ErrRefused, s.key("g:g"), "stream info", "append", "read", "query", "seek")
	if err := calls["seek"](); err != nil {
		t.Fatal(err)
	}
	if got := sequencesOf(s.fetchEvents(t, "g", 10)); len(got) != 10 || got[0] != 1 {
		t.Errorf("after the seek: %v", got)
	}
	s.do(t, "del", s.key("g:g"), s.prefix+":{orders}:groups")
	checkErrors(t, calls, rheo.ErrNotFound, `group does not exist`, "stream info", "append", "read", "query", "seek")
}

func TestSeekRestoresTheLimitsOfALostGroup(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	ctx := t.Context()
	s.createProgress(t)
	if err := s.AnnounceLimits(ctx, store.LimitGroup{Stream: "orders", Group: "g"}, store.Announcement{Pause: 1}); err != nil {
		t.Fatal(err)
	}
	s.do(t, "del", s.key("g:g"))
	if err := s.Seek(ctx, "orders", "g", []int64{0}); err != nil {
		t.Fatal(err)
	}
	_, report, err := s.Fetch(ctx, fetchRequest("g", 1))
	if err != nil || !report.Limits.HasPausedKeys {
		t.Errorf("the fetch reports %+v, %v", report.Limits, err)
	}
}

// logBuffer keeps what is logged.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// If somebody destroys a Redis consumer group, the next call creates it again, and the group misses no event.
func TestDestroyedConsumerGroup(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"fetch", "settle", "renew", "group info", "replay of one"} {
		t.Run(first, func(t *testing.T) {
			t.Parallel()
			log := new(logBuffer)
			s := newSubject(t, redisstore.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
			ctx := t.Context()
			held := s.createProgress(t)
			s.do(t, "xgroup", "destroy", s.key("log"), "g")
			var got []*rheo.Delivery
			switch first {
			case "fetch":
				got = s.fetchEvents(t, "g", 100)
			case "settle":
				if results, err := s.Settle(ctx, settleRequest(acknowledge, held)); err != nil || !errors.Is(results[0], rheo.ErrStaleLease) {
					t.Errorf("settle: %v, %v", results, err)
				}
			case "renew":
				if results, err := s.Renew(ctx, renewRequest(leaseDuration, held)); err != nil || !errors.Is(results[0], rheo.ErrStaleLease) {
					t.Errorf("renew: %v, %v", results, err)
				}
			case "group info":
				info, err := s.orders.Group("g").Info(ctx)
				if err != nil || info.Partitions[0].Frontier != 3 || info.InFlight != 0 || info.Retrying != 1 {
					t.Errorf("%+v, %v", info, err)
				}
			case "replay of one":
				if n, err := s.orders.Group("g").Replay(ctx, rheo.Filter{IDs: []string{held.ID}}); err != nil || n != 1 {
					t.Errorf("replay: %d, %v", n, err)
				}
			}
			got = append(got, s.fetchEvents(t, "g", 100)...)
			if want := []int64{4, 5, 6, 7, 8, 9, 10}; !slices.Equal(sequencesOf(got), want) {
				t.Errorf("got %v, want %v", sequencesOf(got), want)
			}
			if n := strings.Count(log.String(), "was destroyed"); n != 1 {
				t.Errorf("the log has %d warnings: %s", n, log)
			}
			s.acknowledge(t, got...)
		})
	}
}

// leaseAndTrim creates the group g, which has leased n events. The log keeps those after the sequence trimmed.
func (s *subject) leaseAndTrim(t *testing.T, n int, trimmed int64) []*rheo.Delivery {
	t.Helper()
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(n)...)
	leased := s.fetchEvents(t, "g", n)
	if _, err := s.Trim(t.Context(), store.TrimRequest{Stream: "orders", Through: []int64{trimmed}, Limit: trimmed}); err != nil {
		t.Fatal(err)
	}
	return leased
}

func TestDestroyedConsumerGroupGetsItsKeptEvents(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.leaseAndTrim(t, 5, 3)
	s.do(t, "xgroup", "destroy", s.key("log"), "g")
	s.appendEvents(t, rheo.Event{}) // so that the next fetch needs the Redis group
	if got := sequencesOf(s.fetchEvents(t, "g", 100)); !slices.Equal(got, []int64{1, 2, 3, 4, 5, 6}) {
		t.Errorf("got %v", got)
	}
}

// So many events are pending before, among and after the kept ones that the seek takes several runs.
func TestLongSeekLeavesKeptEvents(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.leaseAndTrim(t, 6000, 3700)
	if err := s.Seek(t.Context(), "orders", "g", []int64{1200}); err != nil {
		t.Fatal(err)
	}
	var got []int64
	for page := s.fetchEvents(t, "g", 2000); len(page) > 0; page = s.fetchEvents(t, "g", 2000) {
		got = append(got, sequencesOf(page)...)
	}
	slices.Sort(got)
	if len(got) != 4800 || got[0] != 1201 || len(slices.Compact(got)) != 4800 {
		t.Errorf("got %d events from %v on", len(got), got[:min(1, len(got))])
	}
}

// If a process dies while it creates a group, the next call completes the group.
func TestGroupCreatedHalf(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 2)
	s.appendEvents(t, newEvents(50)...)
	last := s.do(t, "hget", s.key("meta"), "high").(string)
	record := `{"config":{"max_attempts":5},"starts":[` + last + `,0],"created_at":1,"ready":false}`
	s.do(t, "hset", s.prefix+":{orders}:groups", "half", record)
	got := s.fetchEvents(t, "half", 100)
	if len(got) == 0 || slices.ContainsFunc(got, func(d *rheo.Delivery) bool { return d.Partition == 0 }) {
		t.Errorf("got %v", sequencesOf(got))
	}
	if record = s.do(t, "hget", s.prefix+":{orders}:groups", "half").(string); !strings.Contains(record, `"ready":true`) {
		t.Error(record)
	}
	if _, err := s.orders.EnsureGroup(t.Context(), "half", nil); err != nil {
		t.Error(err)
	}
}

// If somebody trims a log, the group misses these events and continues with the next one.
func TestTrimmedLog(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g", "late")
	s.appendEvents(t, newEvents(3000)...)
	deliveries := s.fetchEvents(t, "g", 100)
	s.do(t, "xtrim", s.key("log"), "minid", "2501")
	if got := sequencesOf(s.fetchEvents(t, "late", 10)); len(got) != 10 || got[0] != 2501 {
		t.Errorf("got %v", got)
	}
	retry := store.Settlement{Outcome: store.Retry, Reason: "again"}
	if err := joinErrors(s.Settle(t.Context(), settleRequest(retry, deliveries...))); err != nil {
		t.Fatal(err)
	}
	if got := sequencesOf(s.fetchEvents(t, "g", 10)); len(got) != 10 || got[0] != 2501 {
		t.Errorf("got %v", got)
	}
	events, err := s.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 5})
	if err != nil || len(events) != 5 || events[0].Sequence != 2501 {
		t.Errorf("read %v, %v", events, err)
	}
	if stored := s.appendEvents(t, rheo.Event{}); stored[0].Sequence != 3001 {
		t.Errorf("%+v", stored)
	}
}

// If somebody removes single events from a log, all others are delivered with the right content.
func TestGapsInTheLog(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, removed := range map[string][]int64{
		"none":           nil,
		"first":          {1, 2},
		"near the start": {3, 5, 6},
		"further on":     {1500, 1501, 2100},
		"a whole page":   sequencesBetween(1001, 2000),
		"last":           {2500},
		"many places":    {1, 2, 999, 1000, 1001, 1400, 2499},
		"all but last":   sequencesBetween(1, 2499),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{})
			s.createStream(t, "orders", 1, "g")
			stored := s.appendEvents(t, newEvents(2500)...)
			for _, sequence := range removed {
				s.do(t, "xdel", s.key("log"), sequence)
			}
			want := sequencesBetween(1, 2500)
			want = slices.DeleteFunc(want, func(sequence int64) bool { return slices.Contains(removed, sequence) })
			deliveries := s.fetchEvents(t, "g", 3000)
			if got := sequencesOf(deliveries); !slices.Equal(got, want) {
				t.Fatalf("got %d events from %d on, want %d from %d on", len(got), got[0], len(want), want[0])
			}
			for _, d := range deliveries {
				if e := stored[d.Sequence-1]; d.ID != e.ID || string(d.Payload) != string(e.Payload) {
					t.Fatalf("sequence %d is %s %s, want %s %s", d.Sequence, d.ID, d.Payload, e.ID, e.Payload)
				}
			}
			s.acknowledge(t, deliveries...)
		})
	}
}

func sequencesBetween(first, last int64) []int64 {
	all := make([]int64, 0, last-first+1)
	for sequence := first; sequence <= last; sequence++ {
		all = append(all, sequence)
	}
	return all
}

// If somebody else adds an entry to a log, reads leave it out, and the next append moves it to another key.
func TestForeignEntries(t *testing.T) {
	t.Parallel()
	for name, ids := range map[string][]any{"automatic ID": {"*", "*"}, "next sequence": {"11"}, "within the last event": {"10-1"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{})
			s.createProgress(t)
			for _, id := range ids {
				s.do(t, "xadd", s.key("log"), id, "hello", "world")
			}
			checkEvents := func(n int) {
				t.Helper()
				read, err := s.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 20})
				if err != nil || len(read) != n {
					t.Errorf("read %d events, %v", len(read), err)
				}
				found, err := rheo.Collect(s.orders.Query(t.Context(), rheo.Filter{}, &rheo.QueryOptions{Descending: true}))
				if err != nil || len(found) != n {
					t.Errorf("found %d events, %v", len(found), err)
				}
			}
			checkEvents(10)
			if stored := s.appendEvents(t, newEvents(2)...); stored[1].Sequence != 12 {
				t.Errorf("%+v", stored)
			}
			checkEvents(12)
			s.do(t, "xgroup", "create", s.key("log"), "new", "0")
			s.createStream(t, "orders", 1, "late")
			if got, want := sequencesOf(s.fetchEvents(t, "late", 20)), sequencesBetween(1, 12); !slices.Equal(got, want) {
				t.Errorf("fetched %v, want %v", got, want)
			}
			if n, isInside := s.do(t, "xlen", s.key("foreign")), name == "within the last event"; !isInside && n != int64(len(ids)) {
				t.Errorf("%d entries were moved, want %d", n, len(ids))
			}
		})
	}
}

func TestForeignEntriesBeforeFirstEvent(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "early")
	s.do(t, "xadd", s.key("log"), "*", "hello", "world")
	s.appendEvents(t, newEvents(2)...)
	got := sequencesOf(s.fetchEvents(t, "early", 20))
	if !slices.Equal(got, sequencesBetween(1, 2)) {
		t.Errorf("fetched %v, want 1 and 2", got)
	}
}

// If somebody has damaged an event, all others can be read, and the error has the command that removes it.
func TestDamagedEvent(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createProgress(t)
	s.do(t, "xadd", s.key("log"), "11", "hello", "world")
	s.do(t, "hset", s.key("meta"), "high", 11)
	s.appendEvents(t, newEvents(2)...)
	r := store.ReadRequest{Stream: "orders", Limit: 20}
	if events, err := s.Read(t.Context(), r); err != nil || len(events) != 10 {
		t.Errorf("read %d events before it, %v", len(events), err)
	}
	r.After = 10
	command := fmt.Sprintf("XDEL %q 11", s.key("log"))
	if _, err := s.Read(t.Context(), r); !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), command) {
		t.Errorf("read: %v", err)
	}
	s.createStream(t, "orders", 1, "late")
	if got, want := sequencesOf(s.fetchEvents(t, "late", 20)), append(sequencesBetween(1, 10), 12, 13); !slices.Equal(got, want) {
		t.Errorf("fetched %v, want %v", got, want)
	}
	s.do(t, "xdel", s.key("log"), "11")
	if events, err := s.Read(t.Context(), r); err != nil || len(events) != 2 {
		t.Errorf("read %d events after it, %v", len(events), err)
	}
}
