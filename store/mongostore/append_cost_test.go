package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mongostore"
)

// countDocuments returns how many documents the server sends during a call.
func (s *process) countDocuments(call func()) (documents int) {
	s.proxy.watchReplies(func(reply bson.Raw) {
		for _, batch := range []string{"firstBatch", "nextBatch"} {
			if list, err := reply.LookupErr("cursor", batch); err == nil {
				values, _ := list.Array().Values()
				documents += len(values)
			}
		}
	})
	defer s.proxy.watchReplies(nil)
	call()
	return documents
}

// TestCostOfAppend checks that an append reads no more after many others, whether these were transactions of its process or came from elsewhere.
func TestCostOfAppend(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	rare, session := s.newNeighbor(t), s.startSession(t)
	rare.append(t, "s", eventsFor(0, "first")...)
	appendTx := func(result error, ids ...string) {
		_, err := session.WithTransaction(t.Context(), func(ctx context.Context) (_ any, err error) {
			for _, id := range ids {
				err = errors.Join(err, s.client.Stream("s").AppendTx(ctx, mongostore.SessionTx(session), rheo.Event{ID: id}))
			}
			return nil, errors.Join(err, result)
		})
		if !errors.Is(err, result) {
			t.Fatal(err)
		}
	}
	const n = 60
	for i := range n {
		if documents := s.countDocuments(func() { appendTx(nil, fmt.Sprint(i)) }); documents > 2 && i > 0 {
			t.Fatalf("transaction %d has read %d documents", i, documents)
		}
		noError(t, s.tryMove(t.Context()))
	}
	appendTx(errors.New("roll back"), "x", "y", "z")
	appendTx(nil, "after the rollback")
	noError(t, s.tryMove(t.Context()))
	if documents := rare.countDocuments(func() { rare.append(t, "s", eventsFor(0, "first", "50", "last")...) }); documents > 42 {
		t.Errorf("an append has read %d documents", documents)
	}
	if ids := s.checkLog(t, "s", 0); len(ids) != n+3 {
		t.Errorf("the log has %v", ids)
	}
}

// A process that is killed leaves its transaction open after AppendTx, and MongoDB ends it only after a minute.
func TestAbandonedTransactionBlocksNoAppend(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	tx := beginTransaction(t, s.database.Client())
	noError(t, s.appendIn(t.Context(), tx, eventsFor(0, "abandoned")...))
	s.append(t, "s", eventsFor(0, "free")...)
	noError(t, tx.Commit()) // fails if the append has had to wait for the end of the transaction
	s.expectLog(t, "s", 0, "free", "abandoned")
}

// TestRepeatWithoutMajority repeats calls that the primary has done, while no majority confirms anything.
func TestRepeatWithoutMajority(t *testing.T) {
	t.Parallel()
	s := newProcessAt(t, newProxyTo(t, testservers.OwnMongoSet(t, 1)[0].URL()), nil, mongostore.Options{Prefix: newPrefix()})
	s.create(t, "s", 1, "g", "deleted")
	s.append(t, "s", eventsFor(0, "first")...)
	held := s.fetch(t, "s")
	stopMajority := func(mode string) {
		command := bson.D{{Key: "configureFailPoint", Value: "disableSnapshotting"}, {Key: "mode", Value: mode}}
		if err := s.database.Client().Database("admin").RunCommand(t.Context(), command).Err(); err != nil {
			t.Fatal(err)
		}
	}
	stopMajority("alwaysOn")
	calls := map[string]func(context.Context) error{
		"append": func(ctx context.Context) error {
			_, _, err := s.tryAppend(ctx, "s", eventsFor(0, "a")...)
			return err
		},
		"settle":       func(ctx context.Context) error { return s.tryAcknowledge(ctx, "s", held...) },
		"stream":       func(ctx context.Context) error { return s.EnsureStream(ctx, "new", rheo.StreamConfig{}) },
		"group":        func(ctx context.Context) error { return s.EnsureGroup(ctx, "s", "new", rheo.GroupConfig{}, []int64{0}) },
		"delete group": func(ctx context.Context) error { return s.DeleteGroup(ctx, "s", "deleted") },
	}
	for name, call := range calls {
		for try := range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			if call(ctx) == nil {
				t.Errorf("%s: try %d was confirmed", name, try+1)
			}
			cancel()
		}
	}
	stopMajority("off")
	if err := calls["append"](t.Context()); err != nil {
		t.Fatal(err)
	}
	s.expectLog(t, "s", 0, "first", "a")
}
