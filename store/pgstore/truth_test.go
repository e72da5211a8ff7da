package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// cutScene is a database that two processes use: the connection of one of them is cut.
type cutScene struct {
	*database
	t      *testing.T
	other  *database
	stream string // a new one for each call
}

// describeState returns everything that a call can change.
func (s *cutScene) describeState() string {
	s.t.Helper()
	ctx, from := s.t.Context(), s.other.store
	var tables int
	err := s.other.pool.QueryRow(ctx, "SELECT count(*) FROM pg_class WHERE relkind = 'r'").Scan(&tables)
	streams, err2 := from.Streams(ctx)
	var state strings.Builder
	fmt.Fprint(&state, tables, " tables, ", len(streams), " streams")
	for i := range streams {
		if streams[i].Name == s.stream {
			fmt.Fprintf(&state, ", %+v", streams[i])
		}
	}
	for partition := range 2 {
		events, err := from.Read(ctx, store.ReadRequest{Stream: s.stream, Partition: partition, Limit: 100})
		if err != nil {
			s.t.Fatal(err)
		}
		for i := range events {
			fmt.Fprint(&state, ", event ", partition, "-", events[i].Sequence, " ", events[i].ID)
		}
	}
	groups, err3 := from.Groups(ctx, s.stream)
	for i := range groups {
		groups[i].Idle = 0 // it changes all the time
	}
	fmt.Fprintf(&state, ", groups %+v", groups)
	pending, err4 := from.Pending(ctx, store.PendingRequest{Stream: s.stream, Group: "g", Limit: 100})
	letters, err5 := from.DeadLetters(ctx, s.stream, "g", nil, 100)
	fmt.Fprintf(&state, ", pending %+v, dead %+v", pending, letters)
	if err := errors.Join(err, err2, err3, err4, err5); err != nil {
		s.t.Fatal(err)
	}
	return state.String()
}

func (s *cutScene) appendTo(partition, n int) {
	s.t.Helper()
	if _, err := s.other.Stream(s.stream).AppendTo(s.t.Context(), partition, numberedEvents(n)...); err != nil {
		s.t.Fatal(err)
	}
}

// lease returns an event of each partition. If the group is shared, the other process then fetches one of the second partition.
func (s *cutScene) lease(shared bool) []*rheo.Delivery {
	s.t.Helper()
	fetchFrom := func(d *database, partition int) []*rheo.Delivery {
		r := store.FetchRequest{Stream: s.stream, Group: "g", Partitions: []int{partition}, Max: 1, LeaseDuration: time.Minute}
		deliveries, _, err := d.store.Fetch(s.t.Context(), r)
		if err != nil || len(deliveries) != 1 {
			s.t.Fatalf("fetched %d events, %v", len(deliveries), err)
		}
		return deliveries
	}
	deliveries := append(fetchFrom(s.database, 0), fetchFrom(s.database, 1)...)
	if shared {
		fetchFrom(s.other, 1)
	}
	return deliveries
}

// cutCalls are calls that change something. Each function prepares a call and returns it.
var cutCalls = map[string]func(s *cutScene) func(context.Context) error{
	"ensure stream": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error { return s.store.EnsureStream(ctx, s.stream+" 2", rheo.StreamConfig{}) }
	},
	"ensure group": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error {
			return s.store.EnsureGroup(ctx, s.stream, "another", rheo.GroupConfig{}, []int64{0, 0})
		}
	},
	"ensure schema": func(s *cutScene) func(context.Context) error {
		return newStore(s.t, s.pool, pgstore.Options{Prefix: newPrefix(), WithoutNotify: true}).EnsureSchema
	},
	"append": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error { return s.tryAppend(ctx, nil, "a", "b", "c") }
	},
	"append with a duplicate": func(s *cutScene) func(context.Context) error {
		if err := s.tryAppend(s.t.Context(), nil, "a"); err != nil {
			s.t.Fatal(err)
		}
		return func(ctx context.Context) error { return s.tryAppend(ctx, nil, "a", "b", "c") }
	},
	"append with expected sequences": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error { return s.tryAppend(ctx, map[int]int64{0: 2, 1: 2}, "a", "b", "c") }
	},
	"fetch": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := s.fetch(ctx, s.stream, "g", 4, time.Minute)
			return err
		}
	},
	"fetch in a shared group": func(s *cutScene) func(context.Context) error {
		s.lease(true)
		return func(ctx context.Context) error {
			_, err := s.fetch(ctx, s.stream, "g", 4, time.Minute)
			return err
		}
	},
	"fetch of an event that ends its process": (*cutScene).fetchDeadCall,
	"settle":                   func(s *cutScene) func(context.Context) error { return s.settleCall(false) },
	"settle in a shared group": func(s *cutScene) func(context.Context) error { return s.settleCall(true) },
	"renew":                    func(s *cutScene) func(context.Context) error { return s.renewCall(false) },
	"renew in a shared group":  func(s *cutScene) func(context.Context) error { return s.renewCall(true) },
	"seek": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error { return s.store.Seek(ctx, s.stream, "g", []int64{1, 2}) }
	},
	"replay": func(s *cutScene) func(context.Context) error {
		if err := s.acknowledge(s.t.Context(), s.lease(false)...); err != nil {
			s.t.Fatal(err)
		}
		return s.repairCall(store.Replay)
	},
	"give up": func(s *cutScene) func(context.Context) error {
		if err := s.settle(s.t.Context(), store.Settlement{Outcome: store.Release}, s.lease(false)...); err != nil {
			s.t.Fatal(err)
		}
		return s.repairCall(store.GiveUp)
	},
	"trim": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := s.store.Trim(ctx, store.TrimRequest{Stream: s.stream, Through: []int64{1, 2}, Limit: 100})
			return err
		}
	},
	"erase": func(s *cutScene) func(context.Context) error {
		s.lease(false)
		return func(ctx context.Context) error {
			_, err := s.store.Erase(ctx, store.EraseRequest{Stream: s.stream, Ranges: map[int][]store.Range{0: {{From: 1, To: 2}}}})
			return err
		}
	},
	"delete a group": func(s *cutScene) func(context.Context) error {
		name := s.stream
		if _, err := s.other.Stream(name).EnsureGroup(s.t.Context(), "old", nil); err != nil {
			s.t.Fatal(err)
		}
		return func(ctx context.Context) error { return s.store.DeleteGroup(ctx, name, "old") }
	},
	"delete a stream": func(s *cutScene) func(context.Context) error {
		name := s.stream + " 2"
		s.other.createStream(s.t, name, 2, "g")
		return func(ctx context.Context) error { return s.store.DeleteStream(ctx, name) }
	},
	"change a stream": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error {
			return s.store.EnsureStream(ctx, s.stream, rheo.StreamConfig{MaxEvents: 1000})
		}
	},
	"change a group": func(s *cutScene) func(context.Context) error {
		return func(ctx context.Context) error {
			return s.store.EnsureGroup(ctx, s.stream, "g", rheo.GroupConfig{MaxAttempts: 3}, []int64{0, 0})
		}
	},
	"discard": func(s *cutScene) func(context.Context) error {
		if err := s.settle(s.t.Context(), store.Settlement{Outcome: store.Reject}, s.lease(false)...); err != nil {
			s.t.Fatal(err)
		}
		return s.repairCall(store.Discard)
	},
}

// tryAppend appends an event for each ID, to both partitions in turn.
func (s *cutScene) tryAppend(ctx context.Context, expected map[int]int64, ids ...string) error {
	events := eventsWithIDs(ids...)
	for i := range events {
		events[i].Partition, events[i].Timestamp = i%2, time.Now()
	}
	_, _, err := s.store.Append(ctx, store.AppendRequest{Stream: s.stream, Expected: expected}, events)
	return err
}

// fetchDeadCall returns a fetch that first makes a dead letter in one partition, and then finds an event in the other one. If it fails
// in between, it must report the dead letter all the same.
func (s *cutScene) fetchDeadCall() func(context.Context) error {
	s.t.Helper()
	fetchFrom := func(d *database, alone bool, partitions ...int) {
		s.t.Helper()
		r := store.FetchRequest{Stream: s.stream, Group: "g", Partitions: partitions, Max: 1, LeaseDuration: time.Microsecond, Alone: alone}
		waitUntil(s.t, "the lease before has ended", func() bool {
			deliveries, _, err := d.store.Fetch(s.t.Context(), r)
			return err == nil && len(deliveries) == 1
		})
	}
	if err := s.other.store.Seek(s.t.Context(), s.stream, "g", []int64{1, 0}); err != nil { // one event is left in partition 0
		s.t.Fatal(err)
	}
	for _, alone := range []bool{false, false, true, true} {
		fetchFrom(s.other, alone, 0)
	}
	fetchFrom(s.database, false, 1) // the next fetch begins at the other partition
	waitUntil(s.t, "no lease is left", func() bool {
		pending, err := s.other.store.Pending(s.t.Context(), store.PendingRequest{Stream: s.stream, Group: "g", Limit: 100})
		return err == nil && !slices.ContainsFunc(pending, func(e store.PendingEvent) bool { return !e.Until.IsZero() })
	})
	return func(ctx context.Context) error {
		r := store.FetchRequest{Stream: s.stream, Group: "g", Max: 1, LeaseDuration: time.Minute}
		deliveries, report, err := s.store.Fetch(ctx, r)
		if err == nil && len(report.Dead) != 1 {
			s.t.Errorf("it fetched %d events and reported %+v; want a dead letter", len(deliveries), report)
		}
		return err
	}
}

func (s *cutScene) settleCall(shared bool) func(context.Context) error {
	s.t.Helper()
	deliveries := s.lease(shared)
	return func(ctx context.Context) error { return s.acknowledge(ctx, deliveries...) }
}

func (s *cutScene) renewCall(shared bool) func(context.Context) error {
	s.t.Helper()
	deliveries := s.lease(shared)
	return func(ctx context.Context) error { return s.renew(ctx, time.Hour, deliveries...) }
}

func (s *cutScene) repairCall(action store.RepairAction) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := s.store.Repair(ctx, store.RepairRequest{Stream: s.stream, Group: "g", Action: action})
		return err
	}
}

// Each call runs several times. Each time the connection is cut in another round trip, before the request reaches the server or
// after it. Only ErrAmbiguous may stand for a change: all other errors say that there was none.
func TestErrorsTellTheTruth(t *testing.T) {
	t.Parallel()
	d, proxy := newDatabaseBehindProxy(t, pgx.QueryExecModeExec, nil)
	s := &cutScene{database: d, t: t, other: openDatabase(t, d.directURL, pgstore.Options{WithoutNotify: true}, nil)}
	for name, prepare := range cutCalls {
		for _, afterRequest := range []bool{false, true} {
			for nth, reached := int64(1), true; reached; nth++ {
				s.stream = fmt.Sprint(name, afterRequest, nth)
				s.createStream(t, s.stream, 2, "g")
				s.appendTo(0, 2)
				s.appendTo(1, 2)
				call := prepare(s)
				before := s.describeState()
				proxy.CutAt(nth, afterRequest)
				trips := proxy.Trips()
				err := call(t.Context())
				reached = proxy.Trips()-trips >= nth
				proxy.Refuse(false)
				changed := s.describeState() != before
				what := fmt.Sprintf("%s, cut in round trip %d, request sent: %t", name, nth, afterRequest)
				switch {
				case err == nil && !changed:
					t.Errorf("%s: it succeeded and has changed nothing", what)
				case err != nil && !reached:
					t.Errorf("%s: it was not cut, and returned %v", what, err)
				case err != nil && changed && !errors.Is(err, rheo.ErrAmbiguous):
					t.Errorf("%s: it has changed something, and returned %v", what, err)
				}
			}
		}
	}
}
