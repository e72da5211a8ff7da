//go:build unix

package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store"
)

// This file has the store for TestCommandsOnPages. Beside the events of each selection, it has decoys that a sloppy command
// would select too.

const (
	oddStream = "-odd 'stream'"
	oddGroup  = "--json"
	oddKey    = `-it's "a"  $key\`
)

// fate is the payload of an event, and says what happens to it in each group.
type fate struct {
	Outcome store.Outcome `json:"outcome"` // an event without one stays in flight
	Error   string        `json:"error"`
	Zip     any           `json:"zip,omitempty"`
}

func newFated(key string, outcome store.Outcome, reason string) rheo.Event {
	return rheo.Event{Key: key, Type: "placed", Payload: rheo.JSON(fate{Outcome: outcome, Error: reason})}
}

// connectTo calls use with a connection, and closes it so that the store can be copied.
func (s *shellOf) connectTo(use func(c *connection)) {
	s.t.Helper()
	c, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(s.t.Context(), s.store, creating)
	must(s.t, err)
	defer func() { must(s.t, c.close()) }()
	use(c)
}

// copyStore copies a SQLite store to which nobody is writing.
func (s *shellOf) copyStore(t *testing.T) *shellOf {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "copy")
	from := strings.TrimPrefix(s.store, "sqlite:")
	must(t, os.CopyFS(dir, os.DirFS(filepath.Dir(from))))
	return &shellOf{t: t, store: "sqlite:" + filepath.Join(dir, filepath.Base(from))}
}

// meetFates lets a group settle all the events that it can fetch.
func meetFates(t *testing.T, c *connection, stream, group string) {
	t.Helper()
	for {
		request := store.FetchRequest{Stream: stream, Group: group, Consumer: "worker", Max: 100, LeaseDuration: time.Hour}
		deliveries, _, err := c.store.Fetch(t.Context(), request)
		must(t, err)
		if len(deliveries) == 0 {
			return
		}
		var settlements []store.Settlement
		for _, d := range deliveries {
			f := decodeEach[fate](t, string(d.Payload))[0]
			settlement := store.Settlement{Lease: d.Lease, Outcome: f.Outcome, Reason: f.Error}
			if f.Outcome == store.Retry {
				settlement.Delay = time.Hour
			}
			if f.Outcome != "" {
				settlements = append(settlements, settlement)
			}
		}
		if len(settlements) > 0 {
			value(c.store.Settle(t.Context(), store.SettleRequest{Stream: stream, Group: group, Settlements: settlements}))(t)
		}
	}
}

func createGroup(t *testing.T, c *connection, stream, group string, ordering rheo.Ordering) *rheo.Stream {
	t.Helper()
	s := value(c.EnsureStream(t.Context(), stream, &rheo.StreamConfig{Partitions: 2}))(t)
	value(s.EnsureGroup(t.Context(), group, &rheo.GroupConfig{Ordering: ordering}))(t)
	return s
}

func fillOrders(t *testing.T, c *connection) {
	t.Helper()
	orders := createGroup(t, c, "orders", "billing", rheo.OrderingNone)
	var events []rheo.Event
	add := func(n int, outcome store.Outcome, reason string) {
		for i := range n {
			events = append(events, newFated(fmt.Sprint("c-", i%5), outcome, strings.ReplaceAll(reason, "#", fmt.Sprint(i))))
		}
	}
	add(10, store.Reject, "connection refused")
	add(50, store.Reject, "tax service: connection refused")
	add(5, store.Reject, "order # has no address")
	add(2, store.Reject, "order form has no address")
	add(2, store.Reject, "Connection Refused")
	add(4, store.Reject, "")
	add(2, store.Reject, "-")
	add(2, store.Reject, "--confirm")
	add(2, store.Reject, "two\nlines; $(exit 1)")
	add(4, store.Retry, "timeout")
	add(2, store.Retry, "timeout of the bank")
	add(3, store.Acknowledge, "")
	events = append(events, newFated("paused", store.Retry, "timeout"), newFated("c-1 ", store.Reject, "connection lost"))
	for _, zip := range []any{10115, "10115", "10115 "} {
		old := rheo.Event{Key: "c-1", Type: "moved", Timestamp: time.Now().Add(-3 * time.Hour)}
		old.Payload = rheo.JSON(fate{Outcome: store.Reject, Error: "connection lost", Zip: zip})
		events = append(events, old)
	}
	value(orders.Append(t.Context(), events...))(t)
	for partition := range 2 {
		for _, outcome := range []store.Outcome{store.Reject, store.Retry, ""} {
			twin := newFated("", outcome, "has a twin")
			twin.ID = "twin-" + string(outcome)
			value(orders.AppendTo(t.Context(), partition, twin))(t)
		}
	}
	meetFates(t, c, "orders", "billing")
	must(t, orders.Group("billing").PauseKey(t.Context(), "paused", "unpaid", time.Time{}))
	for _, key := range []string{"", "c-1"} {
		value(orders.Schedule(t.Context(), rheo.ScheduledEvent{Event: newFated(key, "", ""), Name: "reminder", At: time.Now().Add(day)}))(t)
	}
}

func fillOddStream(t *testing.T, c *connection) {
	t.Helper()
	odd := createGroup(t, c, oddStream, oddGroup, rheo.OrderingKey)
	for _, key := range []string{oddKey, "--confirm", "line\nbreak", " "} {
		dead := newFated(key, store.Reject, "no "+key)
		dead.ID = "--id" + fmt.Sprint(len(key))
		value(odd.Append(t.Context(), dead, newFated(key, store.Retry, "it's "+key), newFated(key, store.Acknowledge, "")))(t)
		value(odd.Schedule(t.Context(), rheo.ScheduledEvent{Event: newFated(key, "", ""), Name: "--key", At: time.Now().Add(day)}))(t)
	}
	meetFates(t, c, oddStream, oddGroup)
	must(t, odd.Group(oddGroup).PauseKey(t.Context(), "--confirm", "unpaid", time.Time{}))
	value(odd.EnsureGroup(t.Context(), "paused", nil))(t)
	must(t, odd.Group("paused").Pause(t.Context(), "repair", time.Time{}))
}

// fillPrices creates a dead letter that a later event has overtaken, and two that retention has removed from the log.
func fillPrices(t *testing.T, c *connection) {
	t.Helper()
	prices := createGroup(t, c, "prices", "index", rheo.OrderingKey)
	value(prices.Append(t.Context(), newFated("tea", store.Reject, "no price"), newFated("tea", store.Acknowledge, "")))(t)
	value(prices.Append(t.Context(), slices.Repeat([]rheo.Event{newFated("rice", store.Acknowledge, "")}, 30)...))(t) // a long trace
	meetFates(t, c, "prices", "index")

	short := value(c.EnsureStream(t.Context(), "short", &rheo.StreamConfig{Partitions: 1, MaxEvents: 1}))(t)
	value(short.EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))(t)
	events := []rheo.Event{newFated("a", store.Reject, "no"), newFated("b", store.Reject, "no")}
	events = append(events, slices.Repeat([]rheo.Event{newFated("c", store.Acknowledge, "")}, 30)...)
	value(short.Append(t.Context(), events...))(t)
	meetFates(t, c, "short", "g")
	value(short.Trim(t.Context()))(t)
}

// addLaterFailures adds what can happen while somebody is copying a command.
func addLaterFailures(t *testing.T, c *connection) {
	t.Helper()
	for _, reason := range []string{"connection refused", "order 9 has no address", "", "timeout"} {
		value(c.Stream("orders").Append(t.Context(), newFated("c-1", store.Reject, reason), newFated("c-1", store.Retry, reason)))(t)
	}
	rescheduled := rheo.ScheduledEvent{Event: newFated("c-1", "", ""), Name: "reminder", At: time.Now().Add(2 * day)}
	value(c.Stream("orders").Schedule(t.Context(), rescheduled))(t)
	value(c.Stream("orders").Append(t.Context(), newFated("paused", store.Retry, "timeout")))(t)
	meetFates(t, c, "orders", "billing")
}

func (q *testQueue) fillForPages() {
	q.t.Helper()
	for _, key := range []string{"ada", "ada ", oddKey} {
		q.insert(key, exportArgs{Reject: "no"})
		q.insert(key, exportArgs{Email: key})
	}
	q.drain()
	for _, key := range []string{"ada", "ada ", "bob", oddKey} {
		q.insertEvent(newMail(key, jobs.Low), 0)
		q.insertEvent(newMail(key, jobs.Normal), day)
	}
}

// describeStore returns a sorted line for everything that an action can change.
func (s *shellOf) describeStore() (lines []string) {
	s.t.Helper()
	t := s.t
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	s.connectTo(func(c *connection) {
		ctx := t.Context()
		for _, info := range value(c.Groups(ctx))(t) {
			describeGroupState(ctx, t, c.Stream(info.Stream).Group(info.Name), add)
			add("%s/%s is paused: %t", info.Stream, info.Name, info.Paused != "")
		}
		for _, info := range value(c.Streams(ctx))(t) {
			for _, e := range value(rheo.Collect(c.Stream(info.Name).Scheduled(ctx, rheo.Filter{})))(t) {
				add("%s has scheduled %q of %q", info.Name, e.Name, e.Key)
			}
		}
		for _, r := range value(rheo.Collect(jobs.NewAdmin(c.Client).Query(ctx, jobs.Filter{})))(t) {
			add("job %s is %s", r.ID, r.Status)
		}
	})
	slices.Sort(lines)
	return lines
}

func describeGroupState(ctx context.Context, t *testing.T, g *rheo.Group, add func(format string, args ...any)) {
	t.Helper()
	name := g.Stream().Name() + "/" + g.Name()
	for _, l := range value(rheo.Collect(g.DeadLetters(ctx, rheo.Filter{})))(t) {
		add("%s has the dead letter %d-%d", name, l.Partition, l.Sequence)
	}
	for _, e := range value(rheo.Collect(g.Pending(ctx)))(t) {
		add("%s has %d-%d pending, attempts %d, delayed %t, given up %t", name, e.Partition, e.Sequence, e.Attempts, !e.Until.IsZero(), e.GivenUp)
	}
	for _, limit := range value(g.Limits(ctx, store.MaxBatch))(t) {
		add("%s has a %s for %q", name, limit.Kind, limit.Key)
	}
}
