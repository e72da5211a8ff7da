package redisstore_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// readingCalls are the names of those calls that change nothing.
var readingCalls = []string{"stream info", "read", "query", "group info"}

func TestReplica(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	master := testservers.OwnRedis(t)
	host, port, _ := net.SplitHostPort(master.Address())
	replica := testservers.OwnRedis(t, "replicaof", host+" "+port, "repl-diskless-sync-delay", "0")
	s := openSubject(t, newClient(t, master.URL()), redisstore.Options{})
	s.createProgress(t)
	held := s.fetchEvents(t, "g", 1)[0]
	onReplica := openSubject(t, newClient(t, replica.URL()), redisstore.Options{Prefix: s.prefix})
	await.Until(t, "the replica has the stream", func() bool {
		info, err := onReplica.orders.Info(t.Context())
		return err == nil && info.Events == 10
	})
	awaitReplication(t, master, replica)
	if events, err := onReplica.Read(t.Context(), store.ReadRequest{Stream: "orders", Limit: 10}); err != nil || len(events) != 10 {
		t.Errorf("read: %d, %v", len(events), err)
	}
	calls := onReplica.calls(t.Context(), held)
	checkErrors(t, calls, rheo.ErrUnavailable, "replica", readingCalls...)
	for _, name := range readingCalls {
		if err := calls[name](); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A former master does not know the leases and events of the new one, so it must not report that they are not there.
func TestReplicaLosesNoLease(t *testing.T) {
	t.Parallel()
	s := openSubject(t, newClient(t, testservers.OwnRedis(t).URL()), redisstore.Options{})
	s.createProgress(t)
	unknown := s.fetchEvents(t, "g", 1)[0]
	if results, err := s.Settle(t.Context(), settleRequest(acknowledge, unknown)); err != nil || results[0] != nil {
		t.Fatal(results, err)
	}
	s.fetchEvents(t, "g", 100)
	s.do(t, "replicaof", "127.0.0.1", "1")
	if _, _, err := s.Fetch(t.Context(), fetchRequest("g", 1)); !errors.Is(err, rheo.ErrUnavailable) {
		t.Errorf("a fetch that finds nothing: %v; want ErrUnavailable", err)
	}
	if results, err := s.Settle(t.Context(), settleRequest(acknowledge, unknown)); !errors.Is(errors.Join(append(results, err)...), rheo.ErrUnavailable) {
		t.Errorf("settle: %v, %v; want ErrUnavailable", results, err)
	}
	if results, err := s.Renew(t.Context(), renewRequest(time.Minute, unknown)); !errors.Is(errors.Join(append(results, err)...), rheo.ErrUnavailable) {
		t.Errorf("renew: %v, %v; want ErrUnavailable", results, err)
	}
}

// A server without memory refuses new events, but groups can finish those that it has.
func TestOutOfMemory(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	ctx := t.Context()
	held := s.createProgress(t)
	s.createStream(t, "orders", 1, "unused")
	s.createStream(t, "unused", 2, "g")
	before := s.do(t, "hgetall", s.key("meta"))
	s.do(t, "config", "set", "maxmemory", "1")
	_, err := s.orders.Append(ctx, newEvents(10)...)
	if !errors.Is(err, rheo.ErrUnavailable) || !strings.Contains(err.Error(), "maxmemory") {
		t.Errorf("append: %v", err)
	}
	if _, err := s.client.EnsureStream(ctx, "more", nil); !errors.Is(err, rheo.ErrUnavailable) {
		t.Errorf("EnsureStream: %v", err)
	}
	if after := s.do(t, "hgetall", s.key("meta")); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the metadata are %v, were %v", after, before)
	}
	deliveries := s.fetchEvents(t, "g", 100)
	if len(deliveries) != 6 {
		t.Fatalf("fetched %v", sequencesOf(deliveries))
	}
	r := settleRequest(acknowledge, held, deliveries[0], deliveries[1])
	r.Settlements[1].Outcome, r.Settlements[1].Reason = store.Retry, "no"
	r.Settlements[2].Outcome = store.Reject
	if err := joinErrors(s.Settle(ctx, r)); err != nil {
		t.Errorf("settle: %v", err)
	}
	if again := s.fetchEvents(t, "g", 100); len(again) != 1 || again[0].LastError != "no" {
		t.Errorf("fetched %v", sequencesOf(again))
	}
	if n, err := s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{8}, Limit: 100}); err != nil || n != 8 {
		t.Errorf("trim: %d, %v", n, err)
	}
	if n, err := s.Erase(ctx, eraseRequest(9, 9)); err != nil || n != 1 {
		t.Errorf("erase: %d, %v", n, err)
	}
	for what, remove := range map[string]func() error{
		"group":  func() error { return s.DeleteGroup(ctx, "orders", "unused") },
		"stream": func() error { return s.DeleteStream(ctx, "unused") },
	} {
		if err := remove(); err != nil {
			t.Errorf("deleting a %s: %v", what, err)
		}
	}
	s.do(t, "config", "set", "maxmemory", "0")
	s.appendEvents(t, newEvents(10)...)
}

func TestPermissionsAndPasswords(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	s.createProgress(t)
	s.do(t, "acl", "setuser", "weak", "on", ">weak", "~*", "+@read", "+ping", "+hello", "+client")
	openAs := func(user, password string) *subject {
		client := closeLater(t, redis.NewClient(&redis.Options{Addr: server.Address(), Username: user, Password: password}))
		return openSubject(t, client, redisstore.Options{Prefix: s.prefix})
	}
	weak := openAs("weak", "weak")
	checkErrors(t, weak.calls(t.Context(), s.fetchEvents(t, "g", 1)[0]), rheo.ErrRefused, "ACL", "stream info", "read", "query")
	if err := weak.Ping(t.Context()); !errors.Is(err, rheo.ErrRefused) {
		t.Errorf("ping: %v", err)
	}
	wrong := openAs("weak", "wrong")
	checkErrors(t, map[string]func() error{
		"ping":    func() error { return wrong.Ping(t.Context()) },
		"streams": func() error { _, err := wrong.Streams(t.Context()); return err },
		"append":  wrong.calls(t.Context(), nil)["append"],
	}, rheo.ErrRefused, "password")
	s.do(t, "config", "set", "requirepass", "secret")
	checkErrors(t, map[string]func() error{
		"ping": func() error { return openAs("", "").Ping(t.Context()) },
	}, rheo.ErrRefused, "password")
}

// The permissions in docs/guides/redis.md are enough for everything.
func TestPermissionsOfTheGuide(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	admin := newClient(t, server.URL())
	command := []any{"acl", "setuser", "rheo", "on", ">secret", "~app:*", "-@all"}
	for _, permission := range guidePermissions(t) {
		command = append(command, permission)
	}
	if err := admin.Do(t.Context(), command...).Err(); err != nil {
		t.Fatal(err)
	}
	client := closeLater(t, redis.NewClient(&redis.Options{Addr: server.Address(), Username: "rheo", Password: "secret"}))
	s := openSubject(t, client, redisstore.Options{Prefix: "app"})
	ctx := t.Context()
	if err := s.Ping(ctx); err != nil {
		t.Error(err)
	}
	calls := s.calls(ctx, s.createProgress(t))
	hints, stop := s.Notify("orders")
	defer stop()
	awaitHint(t, "the beginning", hints)
	for _, name := range []string{"stream info", "append", "read", "query", "fetch", "settle", "group info", "replay", "seek"} {
		if err := calls[name](); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	group := s.orders.Group("g")
	reject := store.Settlement{Outcome: store.Reject, Reason: "no"}
	if err := joinErrors(s.Settle(ctx, settleRequest(reject, s.fetchEvents(t, "g", 3)...))); err != nil {
		t.Error(err)
	}
	letters, err := rheo.Collect(group.DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 3 {
		t.Fatalf("%d dead letters, %v", len(letters), err)
	}
	if n, err := group.Redrive(ctx, letters...); err != nil || n != 3 {
		t.Errorf("redrive: %d, %v", n, err)
	}
	if _, err := s.orders.EnsureGroup(ctx, "at", &rheo.GroupConfig{Start: rheo.PositionAt(time.Now())}); err != nil {
		t.Error(err)
	}
	if _, err := s.client.Streams(ctx); err != nil {
		t.Error(err)
	}
	if _, err := s.orders.Groups(ctx); err != nil {
		t.Error(err)
	}
	if _, err := s.Advise(ctx); err != nil {
		t.Error(err)
	}
	if err := s.KeepAlive(ctx, []store.GroupName{{Stream: "orders", Group: "g"}}); err != nil {
		t.Error(err)
	}
	if n, err := s.Erase(ctx, eraseRequest(5, 6)); err != nil || n != 2 {
		t.Errorf("erase: %d, %v", n, err)
	}
	if n, err := s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{9}, Limit: 100}); err != nil || n != 9 {
		t.Errorf("trim: %d, %v", n, err)
	}
	if err := errors.Join(group.Delete(ctx), s.orders.Delete(ctx)); err != nil {
		t.Error(err)
	}
}

func TestKeysOfAnotherProgram(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	calls := s.calls(t.Context(), s.createProgress(t))
	s.do(t, "set", s.key("meta"), "something")
	checkErrors(t, calls, rheo.ErrRefused, "prefix", "settle")
	s.do(t, "set", s.key("g:g"), "something")
	checkErrors(t, calls, rheo.ErrRefused, "prefix")
}

// newFakeServer starts a server that gives the same error for every script, and connects to it.
func newFakeServer(t *testing.T, message string) *redis.Client {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	all.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			all.Go(func() { serveErrors(conn, message) })
		}
	})
	client := redis.NewClient(&redis.Options{Addr: listener.Addr().String(), Protocol: 2})
	t.Cleanup(func() {
		_ = client.Close()
		_ = listener.Close()
		all.Wait()
	})
	return client
}

func serveErrors(conn net.Conn, message string) {
	defer conn.Close()
	in := bufio.NewReader(conn)
	for {
		words, err := readCommand(in)
		if err != nil {
			return
		}
		reply := "+OK\r\n"
		switch strings.ToLower(words[0]) {
		case "evalsha":
			reply = "-" + message + "\r\n"
		case "hello": // unknown before Redis 6
			reply = "-ERR unknown command\r\n"
		}
		if _, err := fmt.Fprint(conn, reply); err != nil {
			return
		}
	}
}

// readCommand reads a command in the protocol of Redis: the number of words, and each word after its length.
func readCommand(in *bufio.Reader) (words []string, err error) {
	readNumber := func() int {
		line, readErr := in.ReadString('\n')
		if readErr != nil {
			err = readErr
			return 0
		}
		n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
		return n
	}
	for range readNumber() {
		word := make([]byte, readNumber()+2)
		if _, readErr := io.ReadFull(in, word); readErr != nil {
			return nil, readErr
		}
		words = append(words, string(word[:len(word)-2]))
	}
	return words, err
}

func TestErrorsOfAServer(t *testing.T) {
	t.Parallel()
	for message, want := range map[string]error{
		"LOADING Redis is loading the dataset in memory":           rheo.ErrUnavailable,
		"BUSY Redis is busy running a script":                      rheo.ErrUnavailable,
		"CLUSTERDOWN Hash slot not served":                         rheo.ErrUnavailable,
		"MASTERDOWN Link with MASTER is down":                      rheo.ErrUnavailable,
		"TRYAGAIN Multiple keys request during rehashing of slot":  rheo.ErrUnavailable,
		"NOREPLICAS Not enough good replicas to write":             rheo.ErrUnavailable,
		"MISCONF Redis is configured to save RDB snapshots":        rheo.ErrUnavailable,
		"OOM command not allowed when used memory > 'maxmemory'":   rheo.ErrUnavailable,
		"READONLY You can't write against a read only replica.":    rheo.ErrUnavailable,
		"ERR max number of clients reached":                        rheo.ErrUnavailable,
		"no upstream host":                                         rheo.ErrUnavailable,
		"NOPERM this user has no permissions":                      rheo.ErrRefused,
		"WRONGTYPE Operation against a key holding the wrong kind": rheo.ErrRefused,
		"ERR Error running script":                                 rheo.ErrRefused,
	} {
		s := redisstore.New(newFakeServer(t, message), nil)
		if err := s.Ping(t.Context()); !errors.Is(err, want) || !strings.Contains(err.Error(), message) {
			t.Errorf("%s: %v, want %v", message, err, want)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

// countCommands is a hook that calls reached when the driver has begun to send this many commands.
type countCommands struct {
	left    atomic.Int64
	reached func()
}

func (c *countCommands) count(command redis.Cmder) {
	isSetup := command.Name() == "hello" || command.Name() == "client" // of a new connection
	if !isSetup && c.left.Add(-1) == 0 {
		c.reached()
	}
}

func (*countCommands) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c *countCommands) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, command redis.Cmder) error {
		c.count(command)
		return next(ctx, command)
	}
}

func (c *countCommands) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, commands []redis.Cmder) error {
		c.count(commands[0])
		return next(ctx, commands)
	}
}

// If the context ends, a call returns, even if the server and the driver do not.
func TestContextEndsWhileTheServerIsSilent(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	o, err := redis.ParseURL(server.URL())
	if err != nil {
		t.Fatal(err)
	}
	o.ReadTimeout = -1 // the driver waits for the reply forever
	s := openSubject(t, closeLater(t, redis.NewClient(o)), redisstore.Options{})
	held := s.createProgress(t)
	s.do(t, "client", "pause", "3600000", "all")
	defer server.Kill(t) // so that the driver stops waiting
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	calls := s.calls(ctx, held)
	sent := &countCommands{reached: cancel}
	sent.left.Store(int64(len(calls)))
	s.redis.AddHook(sent)
	var all sync.WaitGroup
	for name, call := range calls {
		all.Go(func() {
			err := call()
			changes := !slices.Contains(readingCalls, name)
			if !errors.Is(err, context.Canceled) || errors.Is(err, rheo.ErrUnavailable) ||
				errors.Is(err, rheo.ErrAmbiguous) != changes {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	all.Wait()
}

// patience is how long tests wait for something that always happens. Only a test that fails needs it, so it is long enough for a
// machine with much other work.
const patience = 5 * time.Minute
