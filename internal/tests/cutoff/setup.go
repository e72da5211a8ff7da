package cutoff

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

// A call can only leave a partial change behind if there is something to change, so each try starts with a stream that
// has events in every state: finished, leased, waiting, dead and new.

// setup is a fresh stream with two partitions and one group. In the first partition, so many events are waiting that
// the store moves them to separate rows.
type setup struct {
	t             *testing.T
	config        *Config
	call          call
	name          string // stream name
	start         time.Time
	caller, other process
	// held lists the leases that the call may settle, and heldByOther those of the other process.
	held, heldByOther []*rheo.Delivery
	// fetched lists the deliveries that the call returned, and results describes all its return values.
	fetched []*rheo.Delivery
	results []string
	// source and export are the inputs of the copy and import calls, and are otherwise unset.
	source *setup
	export bytes.Buffer
}

type process struct {
	store  rheo.Store
	client *rheo.Client
	stream *rheo.Stream
	group  *rheo.Group
}

const (
	groupName  = "billing"
	partitions = 2
	// person is a key that has events in every state.
	person = "ada"
	// manyWaiting is enough waiting events that a store moves them to separate rows.
	manyWaiting = 70
	// byNeighbor is the type of the events that the other process appends during the call.
	byNeighbor = "neighbor"
)

// firstEvents lists the events that each partition starts with, and their states in the group.
var firstEvents = []struct{ state, key string }{
	{"finished", "bob"},
	{"dead", person},
	{"dead", "bob"},
	{"finished", person},
	{"waiting", person},
	{"held", person},
	{"held", "bob"},
	{"held by other", "bob"},
}

var setups atomic.Int64

func newSetup(t *testing.T, config *Config, c call) *setup {
	t.Helper()
	s := &setup{t: t, config: config, call: c, name: fmt.Sprint("orders-", setups.Add(1)), start: config.Clock.Now()}
	s.caller = s.newProcess(config.Caller)
	s.other = s.newProcess(config.Other)
	if !c.beginsEmpty {
		s.create()
		s.fill()
	}
	if c.prepare != nil {
		c.prepare(s)
	}
	return s
}

func (s *setup) newProcess(of rheo.Store) process {
	client := rheo.New(of, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream := client.Stream(s.name)
	return process{store: of, client: client, stream: stream, group: stream.Group(groupName)}
}

func (s *setup) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *setup) create() {
	s.t.Helper()
	s.must(s.other.store.EnsureStream(s.t.Context(), s.name, rheo.StreamConfig{Partitions: partitions, IndexKeys: true}))
	s.must(s.other.store.EnsureGroup(s.t.Context(), s.name, groupName, rheo.GroupConfig{Ordering: rheo.OrderingNone}, make([]int64, partitions)))
}

// fill involves both processes in setting up the events, so that both have warm caches.
func (s *setup) fill() {
	s.t.Helper()
	var events []rheo.Event
	counts := []int{manyWaiting, 1}
	if s.call.hasFewWaiting {
		counts[0] = 1
	}
	for partition, waiting := range counts {
		for i, first := range firstEvents {
			events = append(events, s.newEvent(partition, fmt.Sprint("first-", i), first.state, first.key))
		}
		for i := range waiting {
			events = append(events, s.newEvent(partition, fmt.Sprint("waiting-", i), "waiting", fmt.Sprint("customer-", i)))
		}
	}
	leased := len(events)
	for partition := range partitions {
		events = append(events, s.newEvent(partition, "new-0", "new", person), s.newEvent(partition, "new-1", "new", "bob"))
	}
	s.appendEvents(s.other, events[:leased]...)
	var settlements []store.Settlement
	for _, d := range s.fetchAll(s.other) {
		switch d.Type {
		case "finished":
			settlements = append(settlements, newSettlement(d, store.Acknowledge))
		case "dead":
			settlements = append(settlements, newSettlement(d, store.Reject))
		case "waiting":
			settlements = append(settlements, newSettlement(d, store.Retry))
		case "held":
			s.held = append(s.held, d)
		default:
			s.heldByOther = append(s.heldByOther, d)
		}
	}
	s.must(s.settle(s.t.Context(), s.caller, settlements))
	s.fetchAll(s.caller) // moves the waiting events to rows
	s.appendEvents(s.caller, events[leased:]...)
}

func (s *setup) newEvent(partition int, id, kind, key string) rheo.Event {
	return rheo.Event{
		Stream: s.name, Partition: partition, ID: fmt.Sprint(partition, "-", id), Type: kind, Key: key, Timestamp: s.start, Payload: rheo.JSON(key),
	}
}

func (s *setup) appendEvents(by process, events ...rheo.Event) {
	s.t.Helper()
	_, _, err := by.store.Append(s.t.Context(), store.AppendRequest{Stream: s.name}, events)
	s.must(err)
}

func (s *setup) fetch(by process, group string) ([]*rheo.Delivery, store.FetchReport) {
	s.t.Helper()
	deliveries, report, err := by.store.Fetch(s.t.Context(), store.FetchRequest{
		Stream: s.name, Group: group, Consumer: "test", Max: store.MaxBatch, LeaseDuration: time.Hour, StoredFilter: true,
	})
	s.must(err)
	return deliveries, report
}

// fetchAll returns all due events, sorted by partition and sequence.
func (s *setup) fetchAll(by process) (all []*rheo.Delivery) {
	s.t.Helper()
	for {
		deliveries, report := s.fetch(by, groupName)
		if len(deliveries) == 0 && report.Skipped == 0 {
			break
		}
		all = append(all, deliveries...)
	}
	slices.SortFunc(all, func(a, b *rheo.Delivery) int { return cmp.Or(a.Partition-b.Partition, int(a.Sequence-b.Sequence)) })
	return all
}

// newSettlement mentions the key in its reason, as handlers' errors often do, so that an erasure has to remove it.
func newSettlement(d *rheo.Delivery, outcome store.Outcome) store.Settlement {
	settlement := store.Settlement{Lease: d.Lease, Outcome: outcome}
	if outcome != store.Acknowledge {
		settlement.Reason = "the card of " + d.Key + " was declined"
	}
	if outcome == store.Retry {
		settlement.Delay = time.Hour
	}
	return settlement
}

// settle ignores stale leases, because the call or an earlier attempt at it may have ended them.
func (s *setup) settle(ctx context.Context, by process, settlements []store.Settlement) error {
	_, err := by.store.Settle(ctx, store.SettleRequest{Stream: s.name, Group: groupName, Settlements: settlements})
	return err
}

// compete does the other process's competing work. By default it renews a lease, which writes to one partition's state.
func (s *setup) compete() error {
	if s.call.compete != nil {
		return s.call.compete(s.t.Context(), s)
	}
	if len(s.heldByOther) == 0 {
		return nil
	}
	lease := s.heldByOther[len(s.heldByOther)-1].Lease
	_, err := s.other.store.Renew(s.t.Context(), store.RenewRequest{
		Stream: s.name, Group: groupName, Leases: []store.Lease{lease}, LeaseDuration: 2 * time.Hour,
	})
	return ignoreNotFound(err)
}

// remove deletes the stream, and checks that no call has left orphaned records behind.
func (s *setup) remove() {
	s.t.Helper()
	err := s.other.stream.Delete(s.t.Context())
	s.must(ignoreNotFound(err))
	if s.source != nil {
		s.must(ignoreNotFound(s.other.client.Stream(rheocopy.JournalName(s.name)).Delete(s.t.Context())))
	}
	if n := s.countRecords(); n > 0 && !s.t.Failed() {
		s.t.Errorf("the database has %d records after the stream was deleted", n)
	}
}

func (s *setup) countRecords() int {
	s.t.Helper()
	n, err := s.config.CountRecords(s.t.Context())
	s.must(err)
	return n
}
