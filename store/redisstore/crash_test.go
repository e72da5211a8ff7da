package redisstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// load appends and consumes events while a test disturbs the servers. It remembers what the store has confirmed.
type load struct {
	*subject
	partitions int
	stop       chan struct{}
	running    sync.WaitGroup

	mu           sync.Mutex
	appended     map[string]bool
	acknowledged map[string]int
}

const shortLease = 2 * time.Second

// shortLeases is a store whose consumers take short leases.
type shortLeases struct{ *redisstore.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration = shortLease
	return c
}

// startLoad starts writers, and consumers of the group "counted" that call the store themselves.
func startLoad(t *testing.T, s *subject, partitions int) *load {
	t.Helper()
	l := &load{
		subject: s, partitions: partitions, stop: make(chan struct{}),
		appended: make(map[string]bool), acknowledged: make(map[string]int),
	}
	s.createStream(t, "orders", partitions, "counted", "consumer")
	for writer := range 4 {
		l.running.Go(func() { l.write(t, writer) })
	}
	for range 3 {
		l.running.Go(func() { l.consume(t) })
	}
	return l
}

func (l *load) isStopped() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// checkOutage fails the test if an outage cannot have caused the error.
func checkOutage(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, rheo.ErrUnavailable) && !errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("%s: %v", what, err)
	}
}

func (l *load) write(t *testing.T, writer int) {
	t.Helper()
	for i := 0; !l.isStopped(); i++ {
		events := make([]rheo.Event, 5)
		for j := range events {
			events[j] = rheo.Event{ID: fmt.Sprint(writer, "-", i, "-", j), Payload: []byte(`{"x": 1}`)}
		}
		for !l.isStopped() {
			_, err := l.orders.Append(t.Context(), events...)
			if err == nil {
				l.mu.Lock()
				for _, e := range events {
					l.appended[e.ID] = true
				}
				l.mu.Unlock()
				break
			}
			checkOutage(t, "append", err)
		}
	}
}

// consume acknowledges events until nothing is left, and counts what the store confirms.
func (l *load) consume(t *testing.T) {
	t.Helper()
	request := fetchRequest("counted", 50)
	request.LeaseDuration = shortLease
	for {
		stopped := l.isStopped()
		deliveries, report, err := l.Fetch(t.Context(), request)
		request.Alone = report.SuspectDue || request.Alone && len(deliveries) > 0 // on a busy machine, a lease can end twice
		if err != nil {
			checkOutage(t, "fetch", err)
			continue
		}
		if len(deliveries) == 0 {
			if stopped && l.hasFinished(t, "counted") {
				return
			}
			continue
		}
		results, err := l.Settle(t.Context(), settleRequest(acknowledge, deliveries...))
		if err != nil {
			checkOutage(t, "settle", err)
			continue
		}
		l.mu.Lock()
		for i, err := range results {
			if err == nil {
				l.acknowledged[deliveries[i].ID]++
			} else if !errors.Is(err, rheo.ErrStaleLease) {
				t.Errorf("settle: %v", err)
			}
		}
		l.mu.Unlock()
	}
}

// hasFinished reports whether a group has finished all events.
func (l *load) hasFinished(t *testing.T, group string) bool {
	t.Helper()
	info, err := l.orders.Group(group).Info(t.Context())
	return err == nil && info.Lag == 0
}

// check compares the log with what the store has confirmed.
func (l *load) check(t *testing.T) {
	t.Helper()
	inLog := make(map[string]bool)
	for p := range l.partitions {
		next := int64(1)
		for {
			events, err := l.Read(t.Context(), store.ReadRequest{Stream: "orders", Partition: p, After: next - 1, Limit: store.MaxBatch})
			if err != nil {
				t.Fatal(err)
			}
			for i := range events {
				if events[i].Sequence != next {
					t.Fatalf("partition %d: sequence %d, want %d", p, events[i].Sequence, next)
				}
				next++
				if inLog[events[i].ID] {
					t.Errorf("%s is in the log twice", events[i].ID)
				}
				inLog[events[i].ID] = true
			}
			if len(events) < store.MaxBatch {
				break
			}
		}
	}
	for id := range l.appended {
		if !inLog[id] {
			t.Errorf("the append of %s was confirmed, but it is not in the log", id)
		}
	}
	for id, n := range l.acknowledged {
		if n > 1 {
			t.Errorf("%s was acknowledged %d times", id, n)
		}
	}
	t.Logf("%d events in the log; %d appends and %d acknowledgements confirmed", len(inLog), len(l.appended), len(l.acknowledged))
}

// runConsumer runs a consumer of the group "consumer" until the context ends.
func (l *load) runConsumer(ctx context.Context, t *testing.T) {
	t.Helper()
	group := rheo.New(shortLeases{l.Store}, nil).Stream("orders").Group("consumer")
	handler := func(context.Context, *rheo.Delivery) error { return nil }
	if err := rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{Concurrency: 4}).Run(ctx); err != nil {
		t.Errorf("the consumer has stopped: %v", err)
	}
}

func (l *load) countAppended() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.appended)
}

// awaitAppends waits until n more events were appended.
func (l *load) awaitAppends(t *testing.T, n int) {
	t.Helper()
	before := l.countAppended()
	waitUntil(t, fmt.Sprint(n, " more events were appended"), func() bool { return l.countAppended() > before+n })
}

// disturb calls f while the load runs. Then it stops the load and checks the results.
func (l *load) disturb(t *testing.T, f func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var consuming sync.WaitGroup
	consuming.Go(func() { l.runConsumer(ctx, t) })
	l.awaitAppends(t, 500)
	f()
	l.awaitAppends(t, 100)
	close(l.stop)
	l.running.Wait()
	waitUntil(t, "the consumer has finished all events", func() bool { return l.hasFinished(t, "consumer") })
	cancel()
	consuming.Wait()
	l.check(t)
}

func TestKillOfRedis(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t, "appendfsync", "always")
	l := startLoad(t, openSubject(t, newClient(t, server.URL()), redisstore.Options{}), 4)
	l.disturb(t, func() {
		for range 2 {
			server.Kill(t)
			server.Restart(t)
			l.awaitAppends(t, 500)
		}
	})
}

// In a cluster, the servers of some partitions are killed and come back with their data.
func TestKillOfAMaster(t *testing.T) {
	t.Parallel()
	nodes := testservers.OwnRedisCluster(t, 0, "appendfsync", "always")
	l := startLoad(t, openSubject(t, newClusterClient(t, nodes), redisstore.Options{}), 8)
	l.checkMasters(t, 3)
	l.disturb(t, func() {
		for _, server := range nodes.Masters[1:] {
			server.Kill(t)
			server.Restart(t)
		}
	})
}

// A replica replaces a master that does not come back. The test waits until the replica has all data, so nothing may be lost.
func TestReplacedMaster(t *testing.T) {
	t.Parallel()
	nodes := testservers.OwnRedisCluster(t, 1, "appendfsync", "always")
	l := startLoad(t, openSubject(t, newClusterClient(t, nodes), redisstore.Options{}), 8)
	l.checkMasters(t, 3)
	master, replica := nodes.Masters[0], nodes.Replicas[0]
	l.disturb(t, func() {
		// Replication is asynchronous, so the master must stop its clients until the replica has everything.
		for _, command := range [][]string{{"CLIENT", "PAUSE", "3600000", "WRITE"}, {"WAIT", "1", "10000"}} {
			if out, err := master.Run(t.Context(), command...); err != nil {
				t.Fatalf("%v: %s, %v", command, out, err)
			}
		}
		awaitReplication(t, master, replica)
		master.Kill(t)
		waitUntil(t, "the replica is a master", func() bool {
			out, err := replica.Run(t.Context(), "ROLE")
			return err == nil && len(out) >= 6 && out[:6] == "master"
		})
	})
}

// awaitReplication waits until the replica has all data of a master that takes no writes.
func awaitReplication(t *testing.T, master, replica *testservers.RedisServer) {
	t.Helper()
	offset := func(s *testservers.RedisServer, field string) string {
		out, err := s.Run(t.Context(), "INFO", "replication")
		if err != nil {
			t.Fatal(err)
		}
		return infoField(out, field)
	}
	waitUntil(t, "the replica has all data", func() bool {
		return offset(master, "master_repl_offset") == offset(replica, "slave_repl_offset")
	})
}

// infoField returns a field of the reply of INFO.
func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// checkMasters fails the test unless the partitions are on this many masters.
func (l *load) checkMasters(t *testing.T, want int) {
	t.Helper()
	masters := make(map[string]bool)
	for p := range l.partitions {
		key := fmt.Sprintf("%s:{orders:%d}:log", l.prefix, p)
		node, err := l.redis.(*redis.ClusterClient).MasterForKey(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		masters[node.Options().Addr] = true
	}
	if len(masters) != want {
		t.Errorf("the partitions are on %d masters, want %d", len(masters), want)
	}
}
