package mongostore_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// An interrupted trim can leave a copy of an event that is still in the log. Even if no group needs that copy, deleting
// it is unsafe, because a replay and another trim can make it the only copy before the deletion reaches the server.
func TestCleanupSparesCopyOfEventInLog(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := newProcessAt(t, newProxy(t), nil, mongostore.Options{})
	other := s.newNeighbor(t)
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a", "b")...)
	deliveries := s.fetch(t, "s")
	trimFirst := store.TrimRequest{Stream: "s", Through: []int64{1}, Limit: 10}

	interrupted, cancel := context.WithCancel(ctx)
	defer cancel()
	hasCopied := false
	s.proxy.watchRequests(func(command string, _ bson.Raw) {
		if hasCopied && command == "find" {
			cancel()
		}
		hasCopied = hasCopied || command == "insert"
	})
	_, err := s.Trim(interrupted, trimFirst)
	expectError(t, err, context.Canceled, "")
	copies, err := other.CountKept(ctx, "s")
	if err != nil || copies != 1 {
		t.Fatalf("the interrupted trim left %d copies, %v; want 1", copies, err)
	}
	if err := other.tryAcknowledge(ctx, "s", deliveries...); err != nil {
		t.Fatal(err)
	}

	replayAndTrim := sync.OnceValue(func() error {
		replayErr := other.tryRepair(ctx, "s", store.Replay, 1, map[int][]store.Range{0: {{From: 1, To: 1}}})
		_, trimErr := other.Trim(ctx, trimFirst)
		return errors.Join(replayErr, trimErr)
	})
	s.proxy.watchRequests(func(command string, _ bson.Raw) {
		if command == "delete" {
			_ = replayAndTrim() // the call below returns the same error
		}
	})
	_, err = s.Trim(ctx, store.TrimRequest{Stream: "s", Through: []int64{0}, Limit: 10}) // only cleans up
	if err := errors.Join(err, replayAndTrim()); err != nil {
		t.Fatal(err)
	}
	replayed := other.newStore(t).fetch(t, "s") // a new store has no cached events
	if len(replayed) != 1 {
		t.Errorf("fetched %d events, want the replayed one", len(replayed))
	}
}

// A slow trim can insert its copy after another process has trimmed the event and seen it finished.
func TestLateCopyIsDeleted(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := newProcessAt(t, newProxy(t), nil, mongostore.Options{})
	other := s.newNeighbor(t)
	s.create(t, "s", 1, "g")
	s.append(t, "s", eventsFor(0, "a", "b")...)
	deliveries := s.fetch(t, "s")
	trimFirst := store.TrimRequest{Stream: "s", Through: []int64{1}, Limit: 10}

	overtake := sync.OnceValue(func() error {
		ackErr := other.tryAcknowledge(ctx, "s", deliveries...)
		_, trimErr := other.Trim(ctx, trimFirst)
		return errors.Join(ackErr, trimErr)
	})
	s.proxy.watchRequests(func(command string, _ bson.Raw) {
		if command == "insert" {
			_ = overtake() // the call below returns the same error
		}
	})
	removed, err := s.Trim(ctx, trimFirst)
	if err := errors.Join(err, overtake()); err != nil || removed != 0 {
		t.Fatalf("the slow trim removed %d events, %v; want 0", removed, err)
	}
	copies, err := other.CountKept(ctx, "s")
	if err != nil || copies != 0 {
		t.Errorf("the slow trim left %d copies, %v; want 0", copies, err)
	}
}
