//go:build unix

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// Each folder in testdata/released has what one release has written into each store, and is never changed. To add one, run this in a
// checkout of the release:
//
//	go test ./cmd/rheo/internal/cli -run TestReleasedData -args -record-data=NAME
var recordData = flag.String("record-data", "", "write the data of the present code into this folder of testdata/released")

// releasedProcess keeps the machine's host name out of the recorded data.
const releasedProcess = "shop-1"

// listReleases returns the releases' folders in dir, or only the one that is to be recorded.
func listReleases(t *testing.T, dir string) []string {
	t.Helper()
	if *recordData != "" {
		return []string{filepath.Join(dir, *recordData)}
	}
	releases := value(filepath.Glob(filepath.Join(dir, "*")))(t)
	if len(releases) == 0 {
		t.Fatal("there is no released data in", dir)
	}
	return releases
}

func TestReleasedData(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, release := range listReleases(t, "testdata/released") {
		for name, kind := range dumpedStores {
			t.Run(filepath.Base(release)+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir := filepath.Join(release, name)
				if *recordData != "" {
					must(t, os.MkdirAll(dir, 0o750))
					d := kind(t)
					writeReleasedData(t, d, dir)
					d.dump(dir)
				}
				d := kind(t)
				d.restore(dir)
				checkReleasedData(t, d, dir)
			})
		}
	}
}

// savedByProgram has the values that a program keeps outside of the store.
type savedByProgram struct {
	Lease    store.Lease
	Position rheo.Position
	// HasMails is false in the data of a release that has no waiting rows.
	HasMails bool
	// Later is when the last scheduled events are due. It is zero if the release or the store has no scheduled events.
	Later time.Time
}

// clockAfterRecording returns a clock that begins a minute after the data was written. Otherwise the result would depend on today's date:
// the leases and retries of the data end after a year.
func (s *savedByProgram) clockAfterRecording() lateClock {
	recorded := s.Lease.ExpiresAt.Add(-store.MaxDelay)
	return lateClock{by: time.Since(recorded) - time.Minute}
}

// lateClock runs behind the clock of the machine.
type lateClock struct{ by time.Duration }

func (c lateClock) Now() time.Time { return time.Now().Add(-c.by) }

const (
	savedFile  = "saved.json"
	exportFile = "orders.ndjson.gz"
)

// releasedOrder returns event n of the stream "orders", which has one partition.
func releasedOrder(n int) rheo.Event {
	return rheo.Event{
		ID: fmt.Sprint("o-", n), Key: fmt.Sprint("zoë-", n), Type: "order.placed", Metadata: map[string]string{"tenant": "a"},
		Timestamp: time.Date(2026, 3, 14, 9, 30, n, 123456000, time.UTC), Payload: rheo.JSON([]int{n}),
	}
}

// releasedStore is an open store, for one test.
type releasedStore struct {
	*testing.T
	store          rheo.Store
	orders, visits *rheo.Stream
}

func openReleased(t *testing.T, s rheo.Store) (releasedStore, *rheo.Client) {
	t.Helper()
	client := rheo.New(s, &rheo.Options{ProcessName: releasedProcess})
	return releasedStore{t, s, client.Stream("orders"), client.Stream("visits")}, client
}

func (s releasedStore) fetch(stream, group string, most int, lease time.Duration) []*rheo.Delivery {
	s.Helper()
	r := store.FetchRequest{Stream: stream, Group: group, Consumer: "old", Max: most, LeaseDuration: lease}
	for {
		deliveries, report, err := s.store.Fetch(s.Context(), r)
		must(s.T, err)
		if len(deliveries) > 0 || report.Skipped == 0 {
			return deliveries
		}
	}
}

func (s releasedStore) settle(in rheo.Store, stream, group string, lease store.Lease, outcome store.Outcome, reason string) {
	s.Helper()
	settlement := store.Settlement{Lease: lease, Outcome: outcome, Reason: reason}
	if outcome == store.Retry {
		settlement.Delay = store.MaxDelay
	}
	results, err := in.Settle(s.Context(), store.SettleRequest{Stream: stream, Group: group, Settlements: []store.Settlement{settlement}})
	must(s.T, errors.Join(append(results, err)...))
}

// drain acknowledges all that is due, and returns it as "ID/attempt".
func (s releasedStore) drain(stream, group string) (got []string) {
	s.Helper()
	for {
		deliveries := s.fetch(stream, group, 100, time.Hour)
		if len(deliveries) == 0 {
			return got
		}
		for _, d := range deliveries {
			if stream == "orders" {
				checkOrder(s.T, &d.Event)
			}
			got = append(got, fmt.Sprint(d.ID, "/", d.Attempt))
			s.settle(s.store, stream, group, d.Lease, store.Acknowledge, "")
		}
	}
}

func writeReleasedData(t *testing.T, d dumpedStore, dir string) {
	t.Helper()
	opened, closeStore := d.open()
	s, client := openReleased(t, opened)
	saved := savedByProgram{Position: s.writeVisits(client), HasMails: true}
	if _, ok := opened.(rheo.Scheduler); ok {
		saved.Later = time.Now().UTC().Truncate(time.Hour).AddDate(store.MaxScheduleYears-1, 0, 0)
		s.writeScheduled(client, saved.Later, d.url, dir)
	}
	s.writeWaiting(client)
	leases := s.writeOrders(client)
	saved.Lease = leases[6]
	text, err := json.Marshal(saved)
	must(t, errors.Join(err, os.WriteFile(filepath.Join(dir, savedFile), text, 0o600)))
	if d.url != "" {
		(&shellOf{t: t, store: d.url}).ok("export", "orders", filepath.Join(dir, exportFile))
	}

	// This comes last, so that nothing collects what the transaction has left.
	if d.begin == nil {
		s.settle(opened, "orders", "billing", leases[7], store.Acknowledge, "")
		value(s.orders.Append(t.Context(), releasedOrder(13)))(t)
	} else {
		tx, commit := d.begin()
		s.settle(value(tx.Bind(opened))(t), "orders", "billing", leases[7], store.Acknowledge, "")
		must(t, s.orders.AppendTx(t.Context(), tx, releasedOrder(13)))
		must(t, commit())
	}
	must(t, closeStore())
}

// writeOrders leaves events 1 to 3 trimmed, 2 and 4 dead, 5 waiting for a retry, 6 and 7 leased, 8 with a lease that ends at once, and
// 9 erased. It returns the leases by sequence.
func (s releasedStore) writeOrders(client *rheo.Client) map[int64]store.Lease {
	t, ctx := s.T, s.Context()
	value(client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxEvents: 1000, IndexKeys: true}))(t)
	value(s.orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxAttempts: 7}))(t)
	for n := 1; n <= 12; n++ {
		value(s.orders.Append(ctx, releasedOrder(n)))(t)
	}
	shipping := &rheo.GroupConfig{Start: rheo.End, Ordering: rheo.OrderingPartition, Filter: rheo.Filter{Types: []string{"order.placed"}}}
	must(t, value(s.orders.EnsureGroup(ctx, "shipping", shipping))(t).Pause(ctx, "stocktaking", time.Time{}))
	leases := map[int64]store.Lease{}
	for _, d := range s.fetch("orders", "billing", 7, store.MaxDelay) {
		leases[d.Sequence] = d.Lease
	}
	for sequence, outcome := range map[int64]store.Outcome{1: store.Acknowledge, 2: store.Reject, 3: store.Acknowledge, 4: store.Reject, 5: store.Retry} {
		s.settle(s.store, "orders", "billing", leases[sequence], outcome, "no stock")
	}
	value(s.store.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{3}, Limit: 10}))(t)
	value(s.orders.Erase(ctx, rheo.Filter{IDs: []string{"o-9"}}))(t)
	s.fetch("orders", "billing", 1, time.Millisecond)
	return leases
}

// writeVisits leaves v-1 waiting for a retry, v-2 behind it, v-3 finished and v-4 new. It returns the position before v-4.
func (s releasedStore) writeVisits(client *rheo.Client) (at rheo.Position) {
	t, ctx := s.T, s.Context()
	value(client.EnsureStream(ctx, "visits", &rheo.StreamConfig{Partitions: 3}))(t)
	value(s.visits.EnsureGroup(ctx, "count", &rheo.GroupConfig{Ordering: rheo.OrderingKey}))(t)
	value(s.visits.Append(ctx, rheo.Event{ID: "v-1", Key: "alice"}))(t)
	s.settle(s.store, "visits", "count", s.fetch("visits", "count", 1, time.Hour)[0].Lease, store.Retry, "busy")
	value(s.visits.Append(ctx, rheo.Event{ID: "v-2", Key: "alice"}, rheo.Event{ID: "v-3", Key: "bob"}))(t)
	expect(t, "deliveries", s.drain("visits", "count"), "v-3/1")
	read := 0
	for _, err := range s.visits.Tail(ctx, rheo.Filter{}, &at) {
		must(t, err)
		read++
		if read == 3 {
			break
		}
	}
	value(s.visits.Append(ctx, rheo.Event{ID: "v-4", Key: "bob"}))(t)
	return at
}

func checkReleasedData(t *testing.T, d dumpedStore, dir string) {
	t.Helper()
	var saved savedByProgram
	must(t, json.Unmarshal(value(os.ReadFile(filepath.Join(dir, savedFile)))(t), &saved))
	_, closeMigrated := d.open()
	must(t, closeMigrated())
	s, client := openReleased(t, d.openAt(saved.clockAfterRecording()))
	s.settle(s.store, "orders", "billing", saved.Lease, store.Acknowledge, "")
	s.checkBilling()
	s.checkOrders()
	s.checkVisits(saved.Position)
	if saved.HasMails {
		s.checkWaiting(client)
	}
	if !saved.Later.IsZero() {
		s.checkScheduled(client, saved.Later, d.url, dir)
	}
	if d.url != "" {
		value(client.EnsureStream(t.Context(), "imported", nil))(t)
		(&shellOf{t: t, store: d.url}).ok("import", "imported", filepath.Join(dir, exportFile))
		var ids []string
		for _, e := range value(rheo.Collect(client.Stream("imported").Query(t.Context(), rheo.Filter{}, nil)))(t) {
			ids = append(ids, e.ID)
			e.Sequence = int64(e.Timestamp.Second()) // the new stream has its own sequences
			checkOrder(t, &e)
		}
		want := []string{"o-2", "o-4", "o-5", "o-6", "o-7", "o-8", "o-10", "o-11", "o-12"}
		if slices.Contains([]string{"7a41985", "ecb0676", "29a07a42", "8ec93c85"}, filepath.Base(filepath.Dir(dir))) {
			want = want[1:] // these releases did not export the dead letters that retention had kept
		}
		expect(t, "imported events", ids, want...)
	}
}

func (s releasedStore) checkBilling() {
	t, ctx, billing := s.T, s.Context(), s.orders.Group("billing")
	waiting := value(rheo.Collect(billing.Pending(ctx)))(t)
	if len(waiting) == 0 || waiting[0].ID != "o-5" || waiting[0].Attempts != 1 || waiting[0].LastError != "no stock" {
		t.Errorf("pending: %+v", waiting)
	}
	value(billing.RetryNow(ctx))(t)
	got := s.drain("orders", "billing")
	slices.Sort(got)
	expect(t, "deliveries", got, "o-10/1", "o-11/1", "o-12/1", "o-13/1", "o-5/2", "o-8/1")

	letters := value(rheo.Collect(billing.DeadLetters(ctx, rheo.Filter{})))(t)
	got = nil
	for _, letter := range letters {
		checkOrder(t, &letter.Event)
		got = append(got, fmt.Sprint(letter.ID, " ", letter.Reason, " ", letter.Attempts))
	}
	expect(t, "dead letters", got, "o-2 no stock 1", "o-4 no stock 1")
	value(billing.Redrive(ctx, letters...))(t)
	expect(t, "redriven events", s.drain("orders", "billing"), "o-2/1", "o-4/1")
	if info := value(billing.Info(ctx))(t); info.Config.MaxAttempts != 7 || info.DeadLetters != 0 || info.Missed != 0 {
		t.Errorf("billing: %+v", info)
	}
	value(s.orders.EnsureGroup(ctx, "billing", nil))(t) // a restart must not give a stored group the default of a new one
	if info := value(billing.Info(ctx))(t); info.Config.Ordering != rheo.OrderingNone || info.HasDefaultOrdering {
		t.Errorf("billing is no longer unordered: %+v", info)
	}
}

func (s releasedStore) checkOrders() {
	t, ctx := s.T, s.Context()
	var got []string
	for _, e := range value(s.orders.Append(ctx, releasedOrder(4), releasedOrder(9), releasedOrder(13), releasedOrder(14)))(t) {
		got = append(got, fmt.Sprint(e.Sequence))
	}
	expect(t, "sequences of repeated and new events", got, "4", "9", "13", "14")
	got = nil
	for _, e := range value(rheo.Collect(s.orders.Query(ctx, rheo.Filter{}, nil)))(t) {
		checkOrder(t, &e)
		got = append(got, e.ID)
	}
	expect(t, "the log", got, "o-4", "o-5", "o-6", "o-7", "o-8", "o-10", "o-11", "o-12", "o-13", "o-14")
	if found := value(rheo.Collect(s.orders.Query(ctx, rheo.Filter{Keys: []string{"zoë-5", "zoë-9", "zoë-13"}}, nil)))(t); len(found) != 2 {
		t.Errorf("by key: %+v", found)
	}
	if info := value(s.orders.Info(ctx))(t); info.First[0] != 4 || info.Config.MaxEvents != 1000 || !info.Config.IndexKeys {
		t.Errorf("orders: %+v", info)
	}

	shipping := s.orders.Group("shipping")
	info := value(shipping.Info(ctx))(t)
	if info.Paused != "stocktaking" || info.Config.Ordering != rheo.OrderingPartition || len(info.Config.Filter.Types) != 1 {
		t.Errorf("shipping: %+v", info)
	}
	expect(t, "deliveries in the pause", s.drain("orders", "shipping"))
	must(t, shipping.Resume(ctx))
	expect(t, "deliveries after the pause", s.drain("orders", "shipping"), "o-13/1", "o-14/1")
}

func (s releasedStore) checkVisits(at rheo.Position) {
	t, ctx := s.T, s.Context()
	value(s.visits.EnsureGroup(ctx, "later", &rheo.GroupConfig{Start: at}))(t)
	expect(t, "events after the saved position", s.drain("visits", "later"), "v-4/1")
	for e, err := range s.visits.Tail(ctx, rheo.Filter{}, &at) {
		must(t, err)
		expect(t, "the tail", []string{e.ID}, "v-4")
		break
	}
	value(s.visits.Group("count").RetryNow(ctx))(t)
	got := slices.DeleteFunc(s.drain("visits", "count"), func(d string) bool { return d == "v-4/1" })
	expect(t, "the events of alice", got, "v-1/2", "v-2/1")
	if info := value(s.visits.Group("count").Info(ctx))(t); info.Unfinished != 0 {
		t.Errorf("count: %+v", info)
	}
}

func checkOrder(t *testing.T, got *rheo.Event) {
	t.Helper()
	want := releasedOrder(int(got.Sequence))
	want.Stream, want.Sequence = got.Stream, got.Sequence
	if a, b := value(json.Marshal(got))(t), value(json.Marshal(want))(t); !bytes.Equal(a, b) {
		t.Errorf("got %s, want %s", a, b)
	}
}

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// value returns a function that returns v, or ends the test if there is an error.
func value[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return v
	}
}
