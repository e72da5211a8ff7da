package mongostore_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// A process has marked the event "first" and was killed, perhaps after it had appended it. Whoever comes next finishes the move.
func TestMarkedEventIsAppendedOnce(t *testing.T) {
	t.Parallel()
	due := func(id string) rheo.ScheduledEvent {
		return rheo.ScheduledEvent{At: time.Unix(1, 0), Name: "name", Event: rheo.Event{ID: id}}
	}
	for name, test := range map[string]struct {
		wasAppended bool
		next        func(t *testing.T, s *process) error
		want        []string
	}{
		"another process appends": {true, func(*testing.T, *process) error { return nil }, []string{"first"}},
		"a cancel is too late": {false, func(t *testing.T, s *process) error {
			t.Helper()
			cancelled, err := s.client.Stream("orders").Cancel(t.Context(), "", "name")
			s.expectLog(t, "orders", 0, "first")
			if cancelled {
				t.Error("it was cancelled, too")
			}
			return err
		}, []string{"first"}},
		"the name is scheduled again": {false, func(t *testing.T, s *process) error {
			t.Helper()
			_, err := s.client.Stream("orders").Schedule(t.Context(), due("second"))
			return err
		}, []string{"first", "second"}},
		"it is erased": {false, func(t *testing.T, s *process) error {
			t.Helper()
			_, err := s.client.Stream("orders").Erase(t.Context(), rheo.Filter{IDs: []string{"first"}})
			return err
		}, nil},
		"the log forgets its ID": {true, func(t *testing.T, s *process) error {
			t.Helper()
			_, err := s.Trim(t.Context(), store.TrimRequest{Stream: "orders", Through: []int64{1}, Limit: 1})
			return err
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, ctx := newProcess(t, mongostore.Options{}), t.Context()
			s.create(t, "orders", 1)
			orders := s.client.Stream("orders")
			_, err := orders.Schedule(ctx, due("first"))
			if err == nil {
				_, err = s.collection("scheduled").UpdateMany(ctx, bson.M{}, bson.M{"$set": bson.M{"moving": true}})
			}
			if err == nil && test.wasAppended {
				_, err = orders.Append(ctx, due("first").Event)
			}
			if err == nil {
				err = test.next(t, s)
			}
			if err == nil {
				_, err = orders.AppendDue(ctx)
			}
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for e, err := range orders.Query(ctx, rheo.Filter{}, nil) {
				if got = append(got, e.ID); err != nil {
					t.Fatal(err)
				}
			}
			expectIDs(t, "the log", got, test.want)
			s.expectDocuments(t, "scheduled", bson.M{}, 0)
		})
	}
}

func TestLookForDueEventsReadsOneKeyOfEachStream(t *testing.T) {
	t.Parallel()
	s, ctx, names := newProcess(t, mongostore.Options{}), t.Context(), []string{"orders", "users"}
	events := make([]rheo.ScheduledEvent, 100)
	for i := range events {
		events[i].At = time.Now()
	}
	for _, name := range names {
		s.create(t, name, 2)
		if _, err := s.client.Stream(name).Schedule(ctx, events...); err != nil {
			t.Fatal(err)
		}
	}
	pipelines := make(chan bson.RawValue, 10)
	s.proxy.watchRequests(func(_ string, body bson.Raw) { pipelines <- body.Lookup("pipeline") })
	_, _, err := s.NextScheduled(ctx, names)
	s.proxy.watchRequests(nil)
	if err != nil || len(pipelines) != 1 {
		t.Fatalf("%d commands, %v; want 1", len(pipelines), err)
	}
	plan, err := s.database.RunCommand(ctx, bson.D{{Key: "explain", Value: bson.D{
		{Key: "aggregate", Value: s.collection("scheduled").Name()}, {Key: "pipeline", Value: <-pipelines}, {Key: "cursor", Value: bson.D{}},
	}}}).Raw()
	if keys, ok := plan.Lookup("stages", "0", "$cursor", "executionStats", "totalKeysExamined").AsInt64OK(); !ok || keys > 4 {
		t.Errorf("it reads %d keys: %v %v", keys, plan, err)
	}
}

// One process stalls after each of its commands in turn. Meanwhile another one appends the event, and retention removes it.
func TestStalledProcessDoesNotAppendAgain(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for stallAfter, hasStalled := int64(1), true; hasStalled; stallAfter++ {
		ctx := t.Context()
		var left atomic.Int64
		var meanwhile func()
		monitor := &event.CommandMonitor{Succeeded: func(context.Context, *event.CommandSucceededEvent) {
			if left.Add(-1) == 0 {
				meanwhile()
			}
		}}
		slow := newProcessAt(t, newProxy(t), func(o *options.ClientOptions) { o.SetMonitor(monitor) }, mongostore.Options{WithoutChangeStream: true})
		slow.create(t, "orders", 1)
		other := slow.newNeighbor(t)
		orders := other.client.Stream("orders")
		_, err := orders.Schedule(ctx, rheo.ScheduledEvent{At: time.Unix(1, 0), Event: rheo.Event{ID: "renewal"}})
		noError(t, err)
		hasStalled = false
		meanwhile = func() {
			hasStalled = true
			_, dueErr := orders.AppendDue(ctx)
			_, appendErr := orders.Append(ctx, rheo.Event{ID: "another"})
			_, trimErr := other.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{1}, Limit: 1})
			if err := errors.Join(dueErr, appendErr, trimErr); err != nil {
				t.Error(err)
			}
		}
		left.Store(stallAfter)
		_, err = slow.client.Stream("orders").AppendDue(ctx)
		left.Store(-1)
		noError(t, err)
		if hasStalled {
			events, err := rheo.Collect(orders.Query(ctx, rheo.Filter{}, nil))
			if err != nil || len(events) != 1 || events[0].ID != "another" {
				t.Errorf("after a stall at command %d, the log has %v, %v", stallAfter, events, err)
			}
		}
	}
}

// The server has found an event due, while this process's estimate of its clock is behind.
func TestTimestampIsNotBeforeTheDueTime(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1)
	orders := s.client.Stream("orders")
	due := time.Now().Add(time.Hour).Truncate(time.Second)
	_, err := orders.Schedule(t.Context(), rheo.ScheduledEvent{At: due})
	noError(t, err)
	waiting, err := s.Scheduled(t.Context(), store.ScheduledRequest{Stream: "orders", Until: due, Limit: 1, Bytes: 1 << 10})
	noError(t, err)
	_, err = s.AppendScheduled(t.Context(), "orders", waiting)
	noError(t, err)
	events, err := rheo.Collect(orders.Query(t.Context(), rheo.Filter{}, nil))
	noError(t, err)
	if len(events) != 1 || events[0].Timestamp.Before(due) {
		t.Errorf("the log has %v for an event that was due at %v", events, due)
	}
}

// A process was killed after it had marked and appended more events than fit on a page.
func TestTrimFinishesEveryPageOfMarkedEvents(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const n = 1001
	s, ctx := newProcess(t, mongostore.Options{}), t.Context()
	s.create(t, "orders", 1)
	orders := s.client.Stream("orders")
	events := make([]rheo.Event, n)
	scheduled := make([]rheo.ScheduledEvent, n)
	for i := range events {
		events[i].ID = strconv.Itoa(i)
		scheduled[i] = rheo.ScheduledEvent{At: time.Unix(1, 0), Event: events[i]}
	}
	_, err := orders.Schedule(ctx, scheduled...)
	noError(t, err)
	_, err = s.collection("scheduled").UpdateMany(ctx, bson.M{}, bson.M{"$set": bson.M{"moving": true}})
	noError(t, err)
	_, err = orders.Append(ctx, events...)
	noError(t, err)
	noError(t, s.tryTrimFirst(ctx, "orders", n))
	_, err = orders.AppendDue(ctx)
	noError(t, err)
	expectIDs(t, "events that were appended again", s.readIDs(t, "orders"), nil)
}

// scheduleInOrder schedules events of one key that are due a second apart, and returns them as the store lists them.
func (s *process) scheduleInOrder(t *testing.T, ids ...string) []rheo.ScheduledEvent {
	t.Helper()
	events := make([]rheo.ScheduledEvent, len(ids))
	for i, id := range ids {
		events[i] = rheo.ScheduledEvent{At: time.Unix(int64(i+1), 0), Name: id, Event: rheo.Event{ID: id, Key: "alice"}}
	}
	_, err := s.client.Stream("orders").Schedule(t.Context(), events...)
	noError(t, err)
	listed, err := s.Scheduled(t.Context(), store.ScheduledRequest{Stream: "orders", Until: s.clock.Now(), Limit: len(ids), Bytes: 1 << 20})
	noError(t, err)
	return listed
}

// Around an election, the read of the due events can miss one that has just been confirmed.
func TestEventThatAReadHasMissedIsNotOvertaken(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1)
	listed := s.scheduleInOrder(t, "missed", "second", "missed too", "fourth", "later")
	_, err := s.AppendScheduled(t.Context(), "orders", []rheo.ScheduledEvent{listed[1], listed[3]})
	noError(t, err)
	s.expectLog(t, "orders", 0, "missed", "second", "missed too", "fourth")
}

// An election has interrupted the command that marks the events, which doesn't follow their due times.
func TestInterruptedMarkingKeepsTheOrder(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "orders", 1)
	s.scheduleInOrder(t, "first", "second", "later")
	_, err := s.collection("scheduled").UpdateOne(t.Context(), bson.M{"id": "second"}, bson.M{"$set": bson.M{"moving": true}})
	noError(t, err)
	_, err = s.client.Stream("orders").Cancel(t.Context(), "alice", "unknown") // finishes the moves
	noError(t, err)
	s.expectLog(t, "orders", 0, "first", "second")
}
