package mongostore_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestCommands counts the commands of each operation, for batches of different sizes.
func TestCommands(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 100} {
		for _, partitions := range []int{1, 4} {
			t.Run(fmt.Sprintf("batches of %d on %d partitions", size, partitions), func(t *testing.T) {
				t.Parallel()
				s := newProcess(t, mongostore.Options{})
				s.create(t, "orders", partitions, "g")
				countCommands(t, s, s, size)
			})
		}
	}
}

// TestCommandsOfConsumer counts the commands of a process that consumes events of another process.
func TestCommandsOfConsumer(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, size := range []int{1, 100} {
		t.Run(fmt.Sprint("batches of ", size), func(t *testing.T) {
			t.Parallel()
			s := newProcess(t, mongostore.Options{})
			s.create(t, "orders", 4, "g")
			consumer := s.newNeighbor(t)
			consumer.groupInfo(t, "orders")
			countCommands(t, s, consumer, size)
		})
	}
}

func countCommands(t *testing.T, writer, reader *process, size int) {
	t.Helper()
	ctx := t.Context()
	orders := writer.client.Stream("orders")
	appendBatch := func() error {
		batch := make([]rheo.Event, size)
		for i := range batch {
			batch[i] = rheo.Event{Key: fmt.Sprint(i), Payload: []byte(`{"n":1}`)}
		}
		_, err := orders.Append(ctx, batch...)
		return err
	}
	if err := appendBatch(); err != nil { // the first append also checks the schema
		t.Fatal(err)
	}
	writer.expectCommands(t, "append", 2, appendBatch)

	var deliveries []*rheo.Delivery
	reader.expectCommands(t, "fetch", 3, func() (err error) {
		deliveries, err = reader.tryFetch(ctx, "orders", size)
		if err == nil && len(deliveries) != size {
			err = fmt.Errorf("there are %d deliveries", len(deliveries))
		}
		return err
	})
	reader.expectCommands(t, "renew", 2, func() error { return reader.tryRenew(ctx, "orders", deliveries...) })
	reader.expectCommands(t, "settle", 2, func() error {
		settlements := make([]store.Settlement, len(deliveries))
		for i, d := range deliveries {
			outcome := []store.Outcome{store.Acknowledge, store.Retry, store.Reject, store.Release}[i%4]
			settlements[i] = store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: fmt.Sprint("reason ", i)}
		}
		return reader.trySettle(ctx, "orders", settlements...)
	})
	reader.expectCommands(t, "fetch of retries and new events", 3, func() (err error) {
		deliveries, err = reader.tryFetch(ctx, "orders", 2*size)
		return err
	})
	reader.expectCommands(t, "fetch of nothing", 2, func() error {
		none, err := reader.tryFetch(ctx, "orders", size)
		if len(none) > 0 {
			err = errors.New("there was an event")
		}
		return err
	})
	reader.expectCommands(t, "acknowledge", 2, func() error { return reader.tryAcknowledge(ctx, "orders", deliveries...) })
	if err := appendBatch(); err != nil {
		t.Fatal(err)
	}
	reader.expectCommands(t, "fetch with a filter", 4, func() error {
		_, report, err := reader.Fetch(ctx, store.FetchRequest{
			Stream: "orders", Group: "g", Consumer: "c", Max: size, LeaseDuration: leaseDuration,
			Where: []store.Predicate{{Field: "type", Op: "=", Values: []any{"none"}}},
		})
		if err == nil && report.Skipped != int64(size) {
			err = fmt.Errorf("it has skipped %d events", report.Skipped)
		}
		return err
	})
	reader.expectCommands(t, "read", 1, func() error {
		_, err := reader.Read(ctx, store.ReadRequest{Stream: "orders", Limit: 100})
		return err
	})
	reader.expectCommands(t, "query", 1, func() error {
		_, _, err := reader.Query(ctx, store.QueryRequest{Stream: "orders", Limit: 100})
		return err
	})
	// The stream and the group can change, so their documents are read again.
	reader.expectCommands(t, "group", 4, func() error {
		_, err := reader.Groups(ctx, "orders", "g")
		return err
	})
}

// expectCommands checks that a call needs at most this number of commands.
func (s *process) expectCommands(t *testing.T, name string, limit int, call func() error) {
	t.Helper()
	s.proxy.takeCounts()
	if err := call(); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	counts, sum := s.proxy.takeCounts(), 0
	for _, n := range counts {
		sum += n
	}
	t.Logf("%s: %d commands %v", name, sum, counts)
	if sum > limit {
		t.Errorf("%s took %d commands, the limit is %d: %v", name, sum, limit, counts)
	}
}

// The backlog is larger than the cache of commits, so each fetch would read it again.
func TestFilterDoesNotReadTheBacklog(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const (
		appends   = 30
		perAppend = 100
		size      = 4000
	)
	s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
	s.create(t, "orders", 1, "g")
	for range appends {
		batch := make([]rheo.Event, perAppend)
		for i := range batch {
			batch[i] = rheo.Event{Type: "placed", Payload: rheo.JSON(strings.Repeat("x", size))}
		}
		_, err := s.client.Stream("orders").Append(t.Context(), batch...)
		noError(t, err)
	}
	consumer := s.newNeighbor(t)
	var received atomic.Int64
	consumer.proxy.watchReplies(func(body bson.Raw) { received.Add(int64(len(body))) })
	for fetch := range 3 {
		deliveries, _, err := consumer.Fetch(t.Context(), store.FetchRequest{
			Stream: "orders", Group: "g", Consumer: "c", Max: perAppend, LeaseDuration: leaseDuration,
			Where: []store.Predicate{{Field: "type", Op: "=", Values: []any{"placed"}}},
		})
		noError(t, err)
		read := received.Swap(0) / size
		knowsSizeOfCommits := fetch > 0
		if len(deliveries) != perAppend || knowsSizeOfCommits && read > 5*perAppend {
			t.Errorf("fetch %d has read about %d events to deliver %d", fetch, read, len(deliveries))
		}
	}
}

// TestCommandsOfIdleGroups counts the commands with which a process looks for events of 200 groups.
func TestCommandsOfIdleGroups(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	names := make([]string, 100)
	var groups []store.GroupName
	for _, stream := range []string{"orders", "payments"} {
		for i := range names {
			names[i] = fmt.Sprint("g", i)
			groups = append(groups, store.GroupName{Stream: stream, Group: names[i]})
		}
		s.create(t, stream, 4, names...)
	}
	findDue := func(want int) func() error {
		return func() error {
			due, err := s.FindDue(t.Context(), groups)
			if err == nil && len(due) != want {
				err = fmt.Errorf("%d groups are due, want %d", len(due), want)
			}
			return err
		}
	}
	s.expectCommands(t, "look for events", 2, findDue(0))
	s.append(t, "orders", eventsFor(0, "a")...)
	s.expectCommands(t, "look for events of one stream", 2, findDue(100))
}

// The commits are small, so the events that a fetch could read ahead would not show the backlog.
func TestSharedFetchSeesTheBacklog(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1, "g")
	fetchOne := func(p *process, name string) store.FetchReport {
		r := store.FetchRequest{Stream: "orders", Group: "g", Consumer: name, Max: 1, LeaseDuration: leaseDuration}
		deliveries, report, err := p.Fetch(t.Context(), r)
		if err != nil || len(deliveries) != 1 {
			t.Fatalf("fetched %d events, %v", len(deliveries), err)
		}
		return report
	}
	s.append(t, "orders", eventsFor(0, "a", "b", "c", "d")...)
	for i := range 3 {
		fetchOne(s, fmt.Sprint("other-", i))
	}
	consumer := s.newNeighbor(t)
	if report := fetchOne(consumer, "c"); report.Others != 3 || !report.IsCaughtUp {
		t.Errorf("without a backlog, the report is %+v", report)
	}
	for range 6 {
		if _, err := s.client.Stream("orders").Append(t.Context(), make([]rheo.Event, 50)...); err != nil {
			t.Fatal(err)
		}
	}
	if report := fetchOne(consumer, "c"); !report.HasBacklog {
		t.Errorf("with a backlog, the report is %+v", report)
	}
}

// The server sends whole commits, so small fetches must not get the same one again and again.
func TestFetchesReceiveACommitOnce(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const events = 100
	for size, partitions := range map[int]int{1 << 20: 1, 3 << 20: 1, 10 << 20: 1, 12 << 20: 4} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			writer := newProcess(t, mongostore.Options{})
			writer.create(t, "orders", partitions, "g")
			batch := make([]rheo.Event, events)
			for i := range batch {
				batch[i].Payload = rheo.JSON(strings.Repeat("x", size/events))
			}
			if _, err := writer.client.Stream("orders").Append(t.Context(), batch...); err != nil {
				t.Fatal(err)
			}

			s := writer.newNeighbor(t)
			var received atomic.Int64
			s.proxy.watchReplies(func(body bson.Raw) { received.Add(int64(len(body))) })
			for range 4 * partitions {
				deliveries, err := s.tryFetch(t.Context(), "orders", 1)
				if err != nil || len(deliveries) != 1 {
					t.Fatalf("fetched %d events, %v", len(deliveries), err)
				}
			}
			if times := float64(received.Load()) / float64(size); times < 1 || times > 1.1 {
				t.Errorf("the server has sent the commit %.1f times, want once", times)
			}
		})
	}
}
