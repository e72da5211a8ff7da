package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// removal is a call that removes something from a stream as [process.finishAll] leaves it, and a check of what must be true after it was
// repeated.
type removal struct {
	run   func(ctx context.Context, s *process, stream string) error
	check func(t *testing.T, s *process, stream string)
}

func allRemovals() map[string]removal {
	return map[string]removal{
		"trim": {func(ctx context.Context, s *process, stream string) error {
			_, err := s.Trim(ctx, store.TrimRequest{Stream: stream, Through: []int64{3, 1}, Limit: 100})
			return err
		}, checkTrimmed},
		"erase": {func(ctx context.Context, s *process, stream string) error {
			_, err := s.Erase(ctx, store.EraseRequest{Stream: stream, Ranges: map[int][]store.Range{0: {{From: 2, To: 3}}}})
			return err
		}, checkErased},
		"delete stream": {func(ctx context.Context, s *process, stream string) error {
			return s.DeleteStream(ctx, stream)
		}, checkDeletedStream},
		"delete group": {func(ctx context.Context, s *process, stream string) error {
			return s.DeleteGroup(ctx, stream, "g")
		}, checkDeletedGroup},
	}
}

// TestKilledRemoval kills a process at each command of a removal, before the command reaches the server or after. Another process must
// be able to finish it.
func TestKilledRemoval(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, removal := range allRemovals() {
		for _, f := range []fate{loseRequest, loseReply} {
			t.Run(fmt.Sprint(name, map[fate]string{loseRequest: ", before", loseReply: ", after"}[f]), func(t *testing.T) {
				t.Parallel()
				alive := newProcess(t, mongostore.Options{})
				for nth, reached := 1, true; reached; nth++ {
					killed := alive.newNeighbor(t)
					stream := fmt.Sprint("stream ", nth)
					killed.finishAll(t, stream)
					ctx, kill := context.WithCancel(t.Context())
					wasReached := killed.proxy.loseCommand(nth, f, loseRequest, kill)
					err := removal.run(ctx, killed, stream)
					kill()
					if reached = wasReached(); !reached && err != nil {
						t.Error(err)
					}
					if err := removal.run(t.Context(), alive, stream); err != nil && !errors.Is(err, rheo.ErrNotFound) {
						t.Error(err)
					}
					removal.check(t, alive, stream)
				}
			})
		}
	}
}

func checkTrimmed(t *testing.T, s *process, stream string) {
	t.Helper()
	expectIDs(t, "events that only the group needs", s.readIDs(t, stream), []string{"b"})
	s.expectDeadLetters(t, stream, "b")
	s.append(t, stream, eventsFor(0, "a")...) // the ID is free again
	info, err := s.client.Stream(stream).Info(t.Context())
	if err != nil || info.Events != 1 || info.First[0] != 4 || info.Last[0] != 4 || info.First[1] != 2 {
		t.Errorf("the stream is %+v, %v", info, err)
	}
	expectIDs(t, "new events", s.consumeAll(t, stream, "g"), []string{"a"})
}

func checkErased(t *testing.T, s *process, stream string) {
	t.Helper()
	expectIDs(t, "events that are left", s.readIDs(t, stream), []string{"a"})
	s.expectDeadLetters(t, stream)
	s.expectLag(t, stream, 0)
}

func checkDeletedStream(t *testing.T, s *process, stream string) {
	t.Helper()
	filter := bson.D{{Key: "stream", Value: stream}, {Key: "last", Value: bson.D{{Key: "$lt", Value: int64(math.MaxInt64)}}}}
	if n, err := s.collection("log").CountDocuments(t.Context(), filter); err != nil || n > 0 {
		t.Errorf("the log still has %d commits, %v", n, err)
	}
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a")...)
	expectIDs(t, "events of the new stream", s.consumeAll(t, stream, "g"), []string{"a"})
}

func checkDeletedGroup(t *testing.T, s *process, stream string) {
	t.Helper()
	if _, err := s.client.Stream(stream).EnsureGroup(t.Context(), "g", nil); err != nil {
		t.Fatal(err)
	}
	s.expectDeadLetters(t, stream)
	expectIDs(t, "events of the new group", s.consumeAll(t, stream, "g"), []string{"a", "b", "c", "d"})
	filter := bson.D{{Key: "stream", Value: stream}}
	if n, err := s.collection("ledgers").CountDocuments(t.Context(), filter); err != nil || n != 2 {
		t.Errorf("there are %d ledgers, %v, want those of the new group", n, err)
	}
}

// readIDs returns the IDs of the events in partition 0.
func (s *process) readIDs(t *testing.T, stream string) (ids []string) {
	t.Helper()
	events, err := s.Read(t.Context(), store.ReadRequest{Stream: stream, Limit: 100})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

// TestErasedInMemory erases events that another process has in memory, and lets that process fetch them.
func TestErasedInMemory(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g", "late")
	other := s.newNeighbor(t)
	other.append(t, "s", eventsFor(0, "a", "b", "c")...)
	if _, err := s.Erase(t.Context(), store.EraseRequest{Stream: "s", Ranges: map[int][]store.Range{0: {{From: 2, To: 2}}}}); err != nil {
		t.Fatal(err)
	}
	expectIDs(t, "events of a group", other.consumeAll(t, "s", "g"), []string{"a", "c"})
	s.create(t, "s", 1, "new")
	expectIDs(t, "events of a new group", s.newNeighbor(t).consumeAll(t, "s", "new"), []string{"a", "c"})
}

// TestOldProcessAfterDeletion uses a stream that another process has deleted, and then created again. Each call comes from a process
// that does not know that yet.
func TestOldProcessAfterDeletion(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 2, "g")
	s.append(t, "s", eventsFor(0, "a")...)
	var groupID string
	calls := map[string]func(s *process) error{
		"append": func(s *process) error {
			_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "b")...)
			return err
		},
		"append to an empty partition": func(s *process) error {
			_, _, err := s.tryAppend(t.Context(), "s", eventsFor(1, "b")...)
			return err
		},
		"read": func(s *process) error {
			_, err := s.Read(t.Context(), store.ReadRequest{Stream: "s", Limit: 10})
			return err
		},
		"query": func(s *process) error {
			_, _, err := s.Query(t.Context(), store.QueryRequest{Stream: "s", Limit: 10})
			return err
		},
		"fetch": func(s *process) error {
			_, _, err := s.Fetch(t.Context(), store.FetchRequest{Stream: "s", Group: "g", GroupID: groupID, Max: 10, LeaseDuration: leaseDuration})
			return err
		},
	}
	others := make(map[string]*process)
	for name := range calls {
		others[name] = s.newNeighbor(t)
		groupID = others[name].groupInfo(t, "s").ID // so that it knows the stream and the group
	}
	if err := s.client.Stream("s").Delete(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, isNew := range []bool{false, true} {
		for name, call := range calls {
			if err := call(others[name]); !errors.Is(err, rheo.ErrNotFound) {
				t.Errorf("%s: got %v, want ErrNotFound; there is a new stream: %t", name, err, isNew)
			}
			others[name] = s.newNeighbor(t)
		}
		if isNew {
			break
		}
		s.create(t, "s", 1, "g")
		for name := range calls {
			groupID = others[name].groupInfo(t, "s").ID
		}
		if err := s.client.Stream("s").Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.create(t, "s", 1, "g")
	}
	other := s.newNeighbor(t)
	other.append(t, "s", eventsFor(0, "c")...)
	expectIDs(t, "events", other.consumeAll(t, "s", "g"), []string{"c"})
	expectIDs(t, "log", s.checkLog(t, "s", 0), []string{"c"})
}
