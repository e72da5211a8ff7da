package filestore_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storetest"
)

// testdata/format1 was written by the code before version 0.1.0, by a process that was killed. The stream "orders" has 2
// partitions with 6 events each. In partition 0 the group "billing" has acknowledged events 1 and 3, will retry 2, has rejected
// 4, and was working on 5. In partition 1 it has acknowledged 3 events. The ordered group "mail" was set up to read only
// partition 1, and has acknowledged 2 events. The stream "wide" has so many partitions and events that IDs are in the index.
//
// testdata/format2 is the same after a process with version 0.1.0 has opened it, has fetched event 4 of partition 1 for "billing", and was
// killed.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"format1", "format2"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			testUpgrade(t, format)
		})
	}
}

func testUpgrade(t *testing.T, format string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS("testdata/"+format)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time, it has the present format
		s := openStore(t, dir, storetest.NewClock())
		s.checkOldStreams()
		s.checkOldGroups(format == "format2")
		s.Abandon()
	}
	s := openStore(t, dir, storetest.NewClock())
	got := s.fetchAll("billing")
	s.equal("billing", got, []string{
		`0/2 attempt 2 after "card service is down"`, `0/5 attempt 1 after ""`, `0/6 attempt 1 after ""`,
		`1/4 attempt 1 after ""`, `1/5 attempt 1 after ""`, `1/6 attempt 1 after ""`,
	})
	s.equal("mail", s.fetchAll("mail"), []string{`1/3 attempt 1 after ""`, `1/4 attempt 1 after ""`, `1/5 attempt 1 after ""`, `1/6 attempt 1 after ""`})
	s.checkOldDeletion()
}

func (s *testStore) equal(what string, got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

// checkOldDeletion deletes what an old release has created. The numbers of new streams and groups must not be those of old ones.
func (s *testStore) checkOldDeletion() {
	s.Helper()
	s.must(s.DeleteGroup(s.Context(), "orders", "mail"))
	s.must(s.DeleteStream(s.Context(), "wide"))
	s.must(s.EnsureStream(s.Context(), "s", rheo.StreamConfig{}))
	s.createGroup("g", 1, rheo.GroupConfig{})
	s.fill(0, 3)
	n, err := s.Trim(s.Context(), store.TrimRequest{Stream: "orders", Through: []int64{6, 2}, Limit: 100})
	s.must(err)
	s.equal("removed", n, 8)
	s = s.crash()
	s.takes(9, "1/1", "2/1", "3/1")
	letters, err := s.DeadLetters(s.Context(), "orders", "billing", nil, 10)
	s.must(err)
	if len(letters) != 1 || letters[0].ID != "order-7" || letters[0].Payload == nil {
		s.Errorf("the dead letters after a trim are %+v", letters)
	}
}

func (s *testStore) checkOldStreams() {
	s.Helper()
	streams, err := s.Streams(s.Context())
	s.must(err)
	if len(streams) != 2 || streams[0].Name != "orders" || streams[1].Name != "wide" {
		s.Fatalf("the streams are %+v", streams)
	}
	s.equal("orders", []any{streams[0].Config.Partitions, streams[0].Last, streams[0].CreatedAt},
		[]any{2, []int64{6, 6}, time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)})
	s.equal("wide", []any{streams[1].Config.Partitions, streams[1].Last[0]}, []any{512, 400})
	if s.Indexed("wide", 0) == 0 {
		s.Error("the index has no IDs")
	}

	client := rheo.New(s.Store, nil)
	events, err := rheo.Collect(client.Stream("orders").Query(s.Context(), rheo.Filter{IDs: []string{"order-8"}}, nil))
	s.must(err)
	s.equal("event", events, []rheo.Event{{
		ID: "order-8", Type: "order.placed", Key: "customer-1", Payload: []byte(`{"total":70}`), Metadata: map[string]string{"source": "shop"},
		Timestamp: time.Date(2026, 1, 2, 3, 4, 13, 0, time.UTC), Stream: "orders", Partition: 1, Sequence: 4,
	}})
	all, err := s.Read(s.Context(), store.ReadRequest{Stream: "wide", Limit: 1000})
	s.must(err)
	for i, e := range all {
		s.equal("event", e.ID, fmt.Sprintf("wide-%03d", i+1))
	}
	for _, id := range []string{"wide-001", "wide-100", "wide-400"} {
		events, err := rheo.Collect(client.Stream("wide").Query(s.Context(), rheo.Filter{IDs: []string{id}}, nil))
		s.must(err)
		if len(events) != 1 || events[0].ID != id {
			s.Errorf("%s was found as %+v", id, events)
		}
	}
}

func (s *testStore) checkOldGroups(hasFetched bool) {
	s.Helper()
	groups, err := s.Groups(s.Context(), "orders")
	s.must(err)
	if len(groups) != 2 || groups[0].Name != "billing" || groups[1].Name != "mail" {
		s.Fatalf("the groups are %+v", groups)
	}
	billing, mail := groups[0], groups[1]
	s.equal("billing", billing.Config, rheo.GroupConfig{
		Ordering: rheo.OrderingNone, MaxAttempts: 3, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour,
	})
	s.equal("billing", []int64{billing.Partitions[0].Frontier, billing.Partitions[1].Frontier, billing.Unfinished, billing.DeadLetters},
		[]int64{1, 3, 6, 1})
	s.equal("mail", mail.Config, rheo.GroupConfig{
		Ordering: rheo.OrderingPartition, MaxAttempts: 5, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour,
	})
	s.equal("mail", []int64{mail.Partitions[0].Frontier, mail.Partitions[1].Frontier, mail.Unfinished}, []int64{6, 2, 4})

	pending, err := s.Pending(s.Context(), store.PendingRequest{Stream: "orders", Group: "billing", Limit: 10})
	s.must(err)
	want := []store.PendingEvent{
		{Sequence: 2, Attempts: 1, LastError: "card service is down"},
		{Sequence: 5, HasExpiredLease: true}, // only the claims log of format 1 has it
	}
	if hasFetched {
		want = append(want, store.PendingEvent{Partition: 1, Sequence: 4, HasExpiredLease: true}) // only the claims log of format 2 has it
	}
	s.equal("pending", pending, want)

	letters, err := s.DeadLetters(s.Context(), "orders", "billing", nil, 10)
	s.must(err)
	if len(letters) != 1 || letters[0].ID != "order-7" || letters[0].Attempts != 1 || letters[0].Reason != "no address" ||
		!letters[0].FailedAt.Equal(time.Date(2026, 1, 2, 3, 4, 17, 0, time.UTC)) {
		s.Errorf("the dead letters are %+v", letters)
	}
}

// fetchAll fetches all events of a group on the stream "orders", and returns "PARTITION/SEQUENCE attempt N after REASON".
func (s *testStore) fetchAll(group string) []string {
	s.Helper()
	var got []string
	for partition := range 2 {
		d, _, err := s.Fetch(s.Context(), store.FetchRequest{
			Stream: "orders", Group: group, Partitions: []int{partition}, Max: 100, LeaseDuration: time.Minute,
		})
		s.must(err)
		for _, d := range d {
			got = append(got, fmt.Sprintf("%d/%d attempt %d after %q", d.Partition, d.Sequence, d.Attempt, d.LastError))
		}
	}
	return got
}
