package redisstore_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// replyCutter stands before a server. It loses one of the replies with the connection, or makes the server unreachable after it.
type replyCutter struct {
	listener net.Listener
	running  sync.WaitGroup

	mu         sync.Mutex
	left       int  // replies until the cut
	losesReply bool // if false, the reply arrives, but then there is no server
	conns      []net.Conn
}

func newReplyCutter(t *testing.T, server *testservers.RedisServer) *replyCutter {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &replyCutter{listener: listener}
	c.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			upstream, err := net.Dial("tcp", server.Address())
			if err != nil {
				_ = client.Close()
				continue
			}
			c.mu.Lock()
			c.conns = append(c.conns, client, upstream)
			c.mu.Unlock()
			c.running.Go(func() { _, _ = io.Copy(upstream, client); _ = upstream.Close() })
			c.running.Go(func() { c.copyReplies(client, upstream); _ = client.Close(); _ = upstream.Close() })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		c.mu.Lock()
		for _, conn := range c.conns {
			_ = conn.Close()
		}
		c.mu.Unlock()
		c.running.Wait()
	})
	return c
}

// cutAt cuts the connection at the nth reply from now on.
func (c *replyCutter) cutAt(nth int, losesReply bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.left, c.losesReply = nth, losesReply
}

// hasCut reports whether there were enough replies.
func (c *replyCutter) hasCut() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.left <= 0
}

func (c *replyCutter) copyReplies(client, server net.Conn) {
	in := bufio.NewReader(server)
	for {
		reply, err := readReply(in, nil)
		if err != nil {
			return
		}
		c.mu.Lock()
		c.left--
		isCut, isLost := c.left == 0, c.left == 0 && c.losesReply
		c.mu.Unlock()
		if isCut && !isLost {
			_ = c.listener.Close()
		}
		if !isLost {
			_, err = client.Write(reply)
		}
		if err != nil || isCut {
			return
		}
	}
}

// readReply appends one reply of the server to data.
func readReply(in *bufio.Reader, data []byte) ([]byte, error) {
	line, err := in.ReadBytes('\n')
	data = append(data, line...)
	if err != nil {
		return data, err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(string(line[1:])))
	switch line[0] {
	case '$', '=':
		if n >= 0 {
			text := make([]byte, n+2)
			_, err = io.ReadFull(in, text)
			data = append(data, text...)
		}
		return data, err
	case '%':
		n *= 2
	case '*', '~', '>':
	default:
		return data, nil
	}
	for ; n > 0 && err == nil; n-- {
		data, err = readReply(in, data)
	}
	return data, err
}

// newBusyGroup returns a store whose group "g" has events in every state in each of three partitions, and leases of some of them.
func newBusyGroup(t *testing.T, server *testservers.RedisServer) (s *subject, clock *testClock, held []*rheo.Delivery) {
	t.Helper()
	clock = newTestClock()
	s = openSubject(t, newClient(t, server.URL()), redisstore.Options{Clock: clock, WithoutBlockingReads: true})
	s.createStream(t, "orders", 3, "g", "unused")
	s.createStream(t, "unused", 2, "g")
	s.appendDirectly(t, s.eventsFor(1, 6)...)
	byOutcome := make(map[store.Outcome][]*rheo.Delivery)
	for _, d := range s.fetchEvents(t, "g", 100) {
		outcome := []store.Outcome{store.Acknowledge, store.Retry, store.Reject, "", "", "expire"}[d.Sequence-1]
		byOutcome[outcome] = append(byOutcome[outcome], d)
	}
	for _, outcome := range []store.Outcome{store.Acknowledge, store.Retry, store.Reject} {
		how := store.Settlement{Outcome: outcome, Reason: "no stock", Delay: 5 * time.Hour}
		if err := joinErrors(s.Settle(t.Context(), settleRequest(how, byOutcome[outcome]...))); err != nil {
			t.Fatal(err)
		}
	}
	held = byOutcome[""]
	if err := joinErrors(s.Renew(t.Context(), renewRequest(4*time.Hour, held...))); err != nil {
		t.Fatal(err)
	}
	clock.advance(time.Hour)
	for partition, strikes := range []int{9, 1} { // the next fetch finds only a dead letter in partition 0, and a suspect in 1
		s.do(t, "hset", fmt.Sprintf("%s:{orders:%d}:strikes:g", s.prefix, partition), 6, strikes)
	}
	s.appendDirectly(t, s.eventsFor(7, 8)[4:]...)
	return s, clock, held
}

// eventsFor returns events with numbers for each of three partitions.
func (*subject) eventsFor(first, last int) []rheo.Event {
	var events []rheo.Event
	for partition := range 3 {
		for n := first; n <= last; n++ {
			events = append(events, rheo.Event{ID: fmt.Sprint("event ", n), Partition: partition, Timestamp: newTestClock().now})
		}
	}
	return events
}

// describe returns everything that users can see.
func (s *subject) describe(t *testing.T) string {
	t.Helper()
	ctx := t.Context()
	streams, err := s.Streams(ctx)
	groups, errGroups := s.Groups(ctx, "orders")
	pending, errPending := s.Pending(ctx, store.PendingRequest{Stream: "orders", Group: "g", Limit: 1000})
	letters, errLetters := s.DeadLetters(ctx, "orders", "g", nil, 1000)
	events, errEvents := rheo.Collect(s.orders.Query(ctx, rheo.Filter{}, nil))
	if err := errors.Join(err, errGroups, errPending, errLetters, errEvents); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%+v\n%+v\n%+v\n%+v\n%+v", streams, groups, pending, letters, events)
}

// lostOperations returns all operations that change something.
func lostOperations(ctx context.Context, s *subject, held []*rheo.Delivery) map[string]func() error {
	repair := func(action store.RepairAction) func() error {
		return func() error {
			_, err := s.Repair(ctx, store.RepairRequest{Stream: "orders", Group: "g", Action: action})
			return err
		}
	}
	fetch := func(alone bool) func() error {
		return func() error {
			r := fetchRequest("g", 100)
			r.Alone = alone
			_, _, err := s.Fetch(ctx, r)
			return err
		}
	}
	return map[string]func() error{
		"EnsureStream": func() error { return s.EnsureStream(ctx, "new", rheo.StreamConfig{Partitions: 2}) },
		"EnsureGroup":  func() error { return s.EnsureGroup(ctx, "orders", "new", rheo.GroupConfig{}, make([]int64, 3)) },
		"EnsureStream with a change": func() error {
			return s.EnsureStream(ctx, "orders", rheo.StreamConfig{MaxEvents: 5})
		},
		"EnsureGroup with a change": func() error {
			return s.EnsureGroup(ctx, "orders", "g", rheo.GroupConfig{MaxAttempts: 5}, make([]int64, 3))
		},
		"DeleteStream": func() error { return s.DeleteStream(ctx, "unused") },
		"DeleteGroup":  func() error { return s.DeleteGroup(ctx, "orders", "unused") },
		"KeepAlive":    func() error { return s.KeepAlive(ctx, []store.GroupName{{Stream: "orders", Group: "g"}}) },
		"Trim": func() error {
			_, err := s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{4, 0, 4}, Limit: 10})
			return err
		},
		"Erase": func() error {
			r := store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{1: {{From: 1, To: 2}}, 2: {{From: 3, To: 3}}}}
			_, err := s.Erase(ctx, r)
			return err
		},
		"Fetch with a filter": func() error {
			r := fetchRequest("unused", 3)
			r.Where = []store.Predicate{{Field: "id", Op: "=", Values: []any{"event 3"}}}
			_, _, err := s.Fetch(ctx, r)
			return err
		},
		"Append": func() error {
			_, _, err := s.Append(ctx, store.AppendRequest{Stream: "orders"}, s.eventsFor(9, 10))
			return err
		},
		"Fetch":           fetch(false),
		"Fetch a suspect": fetch(true),
		"Renew":           func() error { return joinErrors(s.Renew(ctx, renewRequest(9*time.Hour, held...))) },
		"Settle":          func() error { return joinErrors(s.Settle(ctx, settleRequest(acknowledge, held...))) },
		"Replay":          repair(store.Replay),
		"Redrive":         repair(store.Redrive),
		"Discard":         repair(store.Discard),
		"RetryNow":        repair(store.RetryNow),
		"GiveUp":          repair(store.GiveUp),
		"Seek":            func() error { return s.Seek(ctx, "orders", "g", []int64{2, 3, 4}) },
	}
}

// Each operation runs several times. Each time the connection is cut at another reply. If the operation then returns an error
// which says that nothing was changed, that must be true.
func TestErrorsTellTheTruth(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	for name := range lostOperations(t.Context(), &subject{}, nil) {
		for _, losesReply := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, loses reply %v", name, losesReply), func(t *testing.T) {
				t.Parallel()
				for nth := 1; cutDuring(t, server, name, nth, losesReply); nth++ {
				}
			})
		}
	}
}

// cutDuring runs an operation and cuts the connection at the nth reply. It returns false if there were fewer replies.
func cutDuring(t *testing.T, server *testservers.RedisServer, name string, nth int, losesReply bool) bool {
	t.Helper()
	direct, clock, held := newBusyGroup(t, server)
	cutter := newReplyCutter(t, server)
	client := closeLater(t, redis.NewClient(&redis.Options{
		Addr: cutter.listener.Addr().String(), DialerRetries: 1, MaxRetryBackoff: time.Millisecond,
	}))
	s := openSubject(t, client, redisstore.Options{Prefix: direct.prefix, Clock: clock, WithoutBlockingReads: true})
	before := direct.describe(t)
	cutter.cutAt(nth, losesReply)
	err := lostOperations(t.Context(), s, held)[name]()
	hasCut := cutter.hasCut()
	after := direct.describe(t)
	switch {
	case err == nil && after == before:
		t.Errorf("cut at reply %d: no error, but nothing was changed", nth)
	case err != nil && !errors.Is(err, rheo.ErrAmbiguous) && after != before:
		t.Errorf("cut at reply %d: something was changed, but the error is: %v", nth, err)
	case err != nil && !hasCut:
		t.Errorf("without a lost reply: %v", err)
	}
	return hasCut
}

// openBehindProxy opens a store that reaches its server through a proxy.
func openBehindProxy(t *testing.T) (*subject, *testservers.Proxy) {
	t.Helper()
	server := testservers.OwnRedis(t)
	proxy := testservers.NewProxy(t, server.Address())
	o, err := redis.ParseURL(proxy.URL(t, server.URL()))
	if err != nil {
		t.Fatal(err)
	}
	o.PoolSize, o.MaxRetries, o.MaxRetryBackoff = 1, 3, time.Millisecond
	return openSubject(t, closeLater(t, redis.NewClient(o)), redisstore.Options{WithoutBlockingReads: true}), proxy
}

// If the reply to a change is lost, the call returns ErrAmbiguous. It sends the change only once, although the driver repeats
// commands.
func TestConnectionLostDuringACall(t *testing.T) {
	t.Parallel()
	s, proxy := openBehindProxy(t)
	ctx := t.Context()
	s.createStream(t, "orders", 1, "g", "other")
	s.appendEvents(t, newEvents(10)...)
	held := s.fetchEvents(t, "g", 5)
	s.acknowledge(t, held[4])
	held = held[:4]
	other := s.orders.Group("other")
	calls := []struct {
		name    string
		changes bool
		do      func() error
	}{
		{"read", false, func() error { _, err := s.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 1}); return err }},
		{"query", false, func() error { _, err := rheo.Collect(s.orders.Query(ctx, rheo.Filter{}, nil)); return err }},
		{"group info", false, func() error { _, err := s.orders.Group("g").Info(ctx); return err }},
		{"append", true, func() error { _, err := s.orders.Append(ctx, rheo.Event{ID: "maybe"}); return err }},
		{"settle", true, func() error { return joinErrors(s.Settle(ctx, settleRequest(acknowledge, held[0]))) }},
		{"renew", true, func() error { _, err := s.Renew(ctx, renewRequest(time.Minute, held[1])); return err }},
		{"fetch", true, func() error { _, _, err := s.Fetch(ctx, fetchRequest("g", 1)); return err }},
		{"seek", true, func() error { return s.Seek(ctx, "orders", "other", []int64{0}) }},
	}
	if err := other.Seek(ctx, rheo.Beginning); err != nil { // now the server knows every script
		t.Fatal(err)
	}
	for _, c := range calls {
		want := rheo.ErrUnavailable
		if c.changes {
			want = rheo.ErrAmbiguous
		}
		if _, err := s.Renew(ctx, renewRequest(time.Minute, held[3])); err != nil { // this opens a connection
			t.Fatal(err)
		}
		before := s.countScripts(t)
		proxy.Swallow(true)
		if err := c.do(); !errors.Is(err, want) {
			t.Errorf("%s, if the reply is lost: %v, want %v", c.name, err, want)
		}
		proxy.Swallow(false)
		if n := s.countScripts(t) - before; c.changes && n != 1 {
			t.Errorf("%s was sent %d times", c.name, n)
		}
		proxy.Cut()
		proxy.Refuse(true)
		if err := c.do(); !errors.Is(err, rheo.ErrUnavailable) && !(c.changes && errors.Is(err, rheo.ErrAmbiguous)) {
			t.Errorf("%s, without a server: %v", c.name, err)
		}
		proxy.Refuse(false)
	}
	if !s.isDuplicate(t, "maybe") {
		t.Error("the event whose reply was lost was not stored")
	}
	if results := s.tryAcknowledge(t, held...); !errors.Is(results[0], rheo.ErrStaleLease) || errors.Join(results[1:]...) != nil {
		t.Errorf("the lease whose reply was lost, and the others: %v", results)
	}
}

// countScripts returns how many scripts the server has run.
func (s *subject) countScripts(t *testing.T) int {
	t.Helper()
	stats := s.do(t, "info", "commandstats").(string)
	n := 0
	for line := range strings.Lines(stats) {
		if rest, ok := strings.CutPrefix(line, "cmdstat_evalsha:calls="); ok {
			count, _, _ := strings.Cut(rest, ",")
			n, _ = strconv.Atoi(count)
		}
	}
	return n
}
