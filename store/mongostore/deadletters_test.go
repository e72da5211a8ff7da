package mongostore_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// TestPagesOfDeadLetters rejects so many events that their dead letters move to pages. They must be listed and counted, replayed
// one by one, and removed by a seek like all others.
func TestPagesOfDeadLetters(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	const n = 1300
	s.create(t, "s", 1, "g")
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("e%04d", i)
	}
	s.append(t, "s", eventsFor(0, ids...)...)
	deliveries, err := s.tryFetch(t.Context(), "s", n)
	if err != nil {
		t.Fatal(err)
	}
	for parity := range 2 { // so that the pages overlap
		var settlements []store.Settlement
		for i := parity; i < n; i += 2 {
			settlements = append(settlements, store.Settlement{Lease: deliveries[i].Lease, Outcome: store.Reject, Reason: fmt.Sprint("reason ", i)})
		}
		if err := s.trySettle(t.Context(), "s", settlements...); err != nil {
			t.Fatal(err)
		}
	}
	countPages := func() int64 {
		count, err := s.collection("dead_letters").CountDocuments(t.Context(), bson.D{})
		if err != nil {
			t.Fatal(err)
		}
		return count
	}
	if countPages() < 2 {
		t.Errorf("there are %d pages", countPages())
	}
	s.expectDeadLetters(t, "s", ids...)
	after := rheo.DeadLetter{Event: rheo.Event{Partition: 0, Sequence: 700}}
	letters, err := s.DeadLetters(t.Context(), "s", "g", &after, 3)
	if err != nil || len(letters) != 3 || letters[0].Reason != "reason 700" {
		t.Errorf("the dead letters are %v, %v", letters, err)
	}

	again := []string{ids[0], ids[501], ids[900], ids[n-1]}
	ranges := []store.Range{{From: 1, To: 1}, {From: 502, To: 502}, {From: 901, To: 901}, {From: n, To: n}}
	if err := s.tryRepair(t.Context(), "s", store.Redrive, 4, map[int][]store.Range{0: ranges}); err != nil {
		t.Error(err)
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return slices.Contains(again, id) })
	s.expectDeadLetters(t, "s", ids...)
	s.expectDeliveredAgain(t, "s", again...)

	if err := s.tryRepair(t.Context(), "s", store.Replay, n-100, map[int][]store.Range{0: rangeFrom(101)}); err != nil {
		t.Fatal(err)
	}
	s.expectDeadLetters(t, "s", ids[:99]...)
	if err := s.Seek(t.Context(), "s", "g", []int64{50}); err != nil {
		t.Fatal(err)
	}
	s.expectDeadLetters(t, "s", ids[:49]...)
	if err := s.Seek(t.Context(), "s", "g", []int64{0}); err != nil {
		t.Fatal(err)
	}
	s.expectDeadLetters(t, "s")
	if countPages() != 0 {
		t.Errorf("%d pages are left", countPages())
	}
}

// A page after the first relies on the cached group, but must still notice what another process has done.
func TestLaterPageOfDeadLetters(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	other := s.newNeighbor(t)
	rejectAll := func() {
		for _, d := range other.fetch(t, "s") {
			noError(t, other.trySettle(t.Context(), "s", store.Settlement{Lease: d.Lease, Outcome: store.Reject}))
		}
	}
	other.create(t, "s", 1, "g")
	events := eventsFor(0, "a", "b")
	events[1].Key = "ada"
	other.append(t, "s", events...)
	rejectAll()
	first, err := s.DeadLetters(t.Context(), "s", "g", nil, 1)
	noError(t, err)
	expectKey := func(want string) {
		t.Helper()
		page, err := s.DeadLetters(t.Context(), "s", "g", &first[0], 1)
		if err != nil || len(page) != 1 || page[0].Key != want {
			t.Errorf("the second page is %+v, %v; want the key %q", page, err, want)
		}
	}
	s.expectCommands(t, "a later page", 1, func() error {
		expectKey("ada")
		return nil
	})

	noError(t, other.DeleteGroup(t.Context(), "s", "g"))
	other.create(t, "s", 1, "g")
	rejectAll()
	expectKey("ada")

	_, err = other.client.Stream("s").Erase(t.Context(), rheo.Filter{Keys: []string{"ada"}})
	noError(t, err)
	page, err := s.DeadLetters(t.Context(), "s", "g", &first[0], 1)
	if err != nil || len(page) > 0 && page[0].Key != "" {
		t.Errorf("after an erasure, the second page is %+v, %v", page, err)
	}
}

// With order per key, a fetch needs the keys of all redriven events before it can reach a new one.
func TestFetchBesideARedriveDownloadsNoPayloads(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const letters, payloadBytes = 3000, 2000
	ctx := t.Context()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1)
	group, err := s.client.Stream("s").EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	noError(t, err)
	for ids := range slices.Chunk(numberIDs("e", letters), 50) {
		events := eventsFor(0, ids...)
		for i := range events {
			events[i].Key = events[i].ID
			events[i].Timestamp = time.Unix(0, 0) // stored as 0, like the timestamp of a trimmed event
			events[i].Payload = rheo.JSON(strings.Repeat("x", payloadBytes))
		}
		s.append(t, "s", events...)
		var rejections []store.Settlement
		for _, d := range s.fetch(t, "s") {
			rejections = append(rejections, store.Settlement{Lease: d.Lease, Outcome: store.Reject})
		}
		noError(t, s.trySettle(ctx, "s", rejections...))
	}
	_, err = group.RedriveAll(ctx, rheo.Filter{})
	noError(t, err)
	s.append(t, "s", eventsFor(0, "new")...)

	fresh := s.newNeighbor(t)
	var downloaded atomic.Int64
	fresh.proxy.watchReplies(func(reply bson.Raw) { downloaded.Add(int64(len(reply))) })
	deliveries, err := fresh.tryFetch(ctx, "s", 10)
	noError(t, err)
	if len(deliveries) != 10 || deliveries[9].ID != "new" || len(deliveries[0].Payload) < payloadBytes {
		t.Errorf("the fetch has %d events, but not the new one or not their payloads", len(deliveries))
	}
	if n := downloaded.Load(); n > letters*payloadBytes/5 {
		t.Errorf("the fetch has downloaded %d bytes", n)
	}

	blocked := eventsFor(0, "blocked")
	blocked[0].Key = fmt.Sprint("e", letters-1)
	s.append(t, "s", blocked...)
	deliveries, err = fresh.tryFetch(ctx, "s", 10)
	noError(t, err)
	if slices.ContainsFunc(deliveries, func(d *rheo.Delivery) bool { return d.ID == "blocked" }) {
		t.Error("an event has overtaken a redriven one with its key")
	}
}
