package chaostest_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// replicated is a database with a replica.
type replicated struct {
	place string
	// fallBehind stops the replication when the replica has all that was confirmed before the call. FailOver kills the primary.
	fallBehind, failOver func()
	// isSynchronous means that the primary confirms nothing while the replica is behind.
	isSynchronous bool
}

func startReplicated(t *testing.T, kind string) replicated {
	t.Helper()
	if kind == mongoStore {
		set := testservers.OwnMongoSet(t, 3)
		second, third := mongoAdmin(t, set[1].URL()), mongoAdmin(t, set[2].URL())
		hold := func(mode string) {
			command := `{"configureFailPoint": "stopReplProducer", "mode": "` + mode + `"}`
			mongoSteps(t, second, command)()
			mongoSteps(t, third, command)()
		}
		for _, member := range set {
			delayDials(t, member.Address())
		}
		return replicated{
			place: set.URL(), isSynchronous: true, fallBehind: func() { hold("alwaysOn") },
			failOver: func() { set[0].Kill(); hold("off"); electMongo(t, second) },
		}
	}
	server := startPrimary(t, kind)
	name, link := testservers.NewProxy(t, server.address), testservers.NewProxy(t, server.address)
	name.SetDelay(*delayFlag)
	next := server.startReplica(link.Address())
	return replicated{
		place: server.place(name.Address()), fallBehind: func() { next.catchUp(); link.Refuse(true); link.Cut() },
		failOver: func() { server.kill(); next.promote(); name.MoveTo(next.address) },
	}
}

// history has what the services have seen during a failover.
type history struct {
	mu        sync.Mutex
	clock     int             // counts the beginnings and ends of handlers
	began     map[string]int  // by ID: when the first handler began
	finished  map[string]int  // by ID: when the first handler returned
	indexed   map[string]bool // by ID: whether the group without ordering has handled it
	confirmed []string        // the IDs, in the order in which Append returned
}

func (h *history) note(times map[string]int, id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	if times[id] == 0 {
		times[id] = h.clock
	}
}

func (h *history) handle(_ context.Context, d *rheo.Delivery) error {
	h.note(h.began, d.ID)
	<-time.After(rand.N(40 * time.Millisecond)) // the next event of the key arrives meanwhile
	h.note(h.finished, d.ID)
	return nil
}

func (h *history) index(_ context.Context, d *rheo.Delivery) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.indexed[d.ID] = true
	return nil
}

func (h *history) countConfirmed() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.confirmed)
}

// publish appends events, often several of one key in a row, until isOver. It repeats each one until it is confirmed.
func (h *history) publish(ctx context.Context, stream *rheo.Stream, service int, isOver *atomic.Bool) {
	for n, key := 0, 0; !isOver.Load() && ctx.Err() == nil; <-time.After(5 * time.Millisecond) {
		id := fmt.Sprint(service, "-", n)
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err := stream.Append(limited, rheo.Event{ID: id, Key: fmt.Sprint(service, "-", key)})
		cancel()
		if err != nil {
			continue
		}
		h.mu.Lock()
		h.confirmed = append(h.confirmed, id)
		h.mu.Unlock()
		n++
		if rand.N(3) == 0 {
			key = rand.N(20)
		}
	}
}

// playFailover lets services consume, and two of them publish, while the database fails over to a replica that is behind.
func playFailover(t *testing.T, kind string) {
	t.Helper()
	database := startReplicated(t, kind)
	h := &history{began: make(map[string]int), finished: make(map[string]int), indexed: make(map[string]bool)}
	var log lockedText
	var isOver atomic.Bool
	var publishers sync.WaitGroup
	var stream *rheo.Stream
	for service := range *processesFlag {
		client := openClient(t, kind, database.place, 0, &log)
		own := startGroup(t, client, billing, rheo.OrderingKey, h.handle)
		startGroup(t, client, search, rheo.OrderingNone, h.index)
		if service < 2 {
			publishers.Go(func() { h.publish(t.Context(), own, service, &isOver) })
		}
		t.Cleanup(publishers.Wait)
		stream = own
	}
	waitForEvents := func(more int) {
		t.Helper()
		for want := h.countConfirmed() + more; h.countConfirmed() < want; {
			before := h.countConfirmed()
			await.Within(t, patience, "another event is confirmed", func() bool { return h.countConfirmed() > before })
		}
	}
	waitForEvents(200)
	safe := h.countConfirmed()
	database.fallBehind()
	if database.isSynchronous {
		<-time.After(5 * time.Second) // calls time out, and leave writes that the failover takes back
	} else {
		waitForEvents(200)
	}
	database.failOver()
	doubtful := h.countConfirmed()
	waitForEvents(500)
	isOver.Store(true)
	publishers.Wait()
	for _, group := range []string{billing, search} {
		waitUntilFinished(t, stream.Group(group))
	}
	if database.isSynchronous {
		safe = doubtful
	}
	events, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{}, nil))
	noError(t, err)
	lost, err := h.judge(events, safe, doubtful)
	t.Logf("%d events confirmed, %d of them lost with the primary; the services have logged:\n%s", h.countConfirmed(), lost, log.String())
	if err != nil || lost == 0 && !database.isSynchronous {
		t.Errorf("want some lost events and no fault, got:\n%s", shorten(err))
	}
}

// waitUntilFinished fails if the group stands still before it has finished all events.
func waitUntilFinished(t *testing.T, group *rheo.Group) {
	t.Helper()
	for left := int64(math.MaxInt64); left > 0; {
		await.Within(t, patience, fmt.Sprintf("%s has fewer than %d events left", group.Name(), left), func() bool {
			info, err := group.Info(t.Context())
			if err != nil || info.Unfinished >= left {
				return false
			}
			left = info.Unfinished
			return true
		})
	}
}

// startGroup runs a consumer until the test ends.
func startGroup(t *testing.T, client *rheo.Client, name string, ordering rheo.Ordering, handler rheo.Handler) *rheo.Stream {
	t.Helper()
	stream, err := client.EnsureStream(t.Context(), streamName, &rheo.StreamConfig{Partitions: 2})
	noError(t, err)
	group, err := stream.EnsureGroup(t.Context(), name, &rheo.GroupConfig{Ordering: ordering})
	noError(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := rheo.NewConsumer(group, handler, nil).Run(t.Context()); err != nil {
			t.Errorf("Run has returned: %v", err)
		}
	})
	t.Cleanup(running.Wait)
	return stream
}

// judge compares the history with the log of the new primary. Only the confirmed events from safe to doubtful may be missing there.
func (h *history) judge(events []rheo.Event, safe, doubtful int) (lost int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var faults []error
	isStored, previous := make(map[string]bool), make(map[string]string) // previous has the last ID by key
	for _, e := range events {
		before := previous[e.Key]
		switch {
		case isStored[e.ID]:
			faults = append(faults, errors.New(e.ID+" is stored twice"))
		case h.finished[e.ID] == 0 || !h.indexed[e.ID]:
			faults = append(faults, fmt.Errorf("%s, at %d of partition %d, was never handled", e.ID, e.Sequence, e.Partition))
		case h.began[e.ID] < h.finished[before]:
			faults = append(faults, fmt.Errorf("%s began before %s, which has the same key, was handled", e.ID, before))
		}
		isStored[e.ID], previous[e.Key] = true, e.ID
	}
	for i, id := range h.confirmed {
		lost += count(!isStored[id])
		if !isStored[id] && (i < safe || i >= doubtful) {
			faults = append(faults, errors.New(id+" was confirmed by a server that has not lost it, but is missing"))
		}
	}
	return lost, errors.Join(faults...)
}
