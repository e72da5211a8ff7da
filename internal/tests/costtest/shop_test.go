package costtest

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// size is something that a store can have much of. Its text is the one in docs/costs.md.
type size string

const (
	events      size = "events"
	deadLetters size = "dead letters"
	scheduled   size = "scheduled events"
	streams     size = "streams"
	groups      size = "groups"
	partitions  size = "partitions"
	deleted     size = "deleted streams"
)

// allSizes grow in this order. Streams become deleted streams, and dead letters need events.
var allSizes = []size{groups, streams, deleted, events, deadLetters, scheduled, partitions}

// defaultSizes are the smallest that show growth. Some calls read up to 1,000 dead letters or scheduled events, and no more.
var defaultSizes = map[size]int{events: 1500, deadLetters: 1000, scheduled: 1000, streams: 4, groups: 4, partitions: 3, deleted: 4}

// shop is a store with some of everything. The stream orders has an event for each second, and half of them are overdue. Its group billing has
// finished all of them, and has the dead letters: one of today, and the others a month old. The other groups have not begun. Each other stream has one group and one event.
type shop struct {
	database
	t         *testing.T
	storeName string
	program   string // the command line tool
	client    *rheo.Client
	orders    *rheo.Stream
	billing   *rheo.Group
	observer  observer
	clock     clock

	sizes          map[size]int
	serial         int   // for names that must differ
	rowsOfCounting int64 // how many rows countRows itself reads
}

func newShop(t *testing.T, storeName, program string, sizes map[size]int) *shop {
	t.Helper()
	s := &shop{
		t: t, storeName: storeName, program: program,
		observer: observer{settled: make(chan struct{}, 1)},
		sizes:    map[size]int{streams: 1, groups: 1},
	}
	s.database = openDatabase(t, storeName, &s.clock)
	s.rowsOfCounting = s.measure(func() {}).least(s.measure(func() {})).rows
	s.client = rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), Observer: &s.observer, IsOperator: true}) // resize lowers MaxAge
	var err error
	s.orders, err = s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: sizes[partitions]})
	check(t, err)
	s.billing, err = s.orders.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	check(t, err)
	for _, what := range []size{groups, events, deadLetters, scheduled, streams, deleted} {
		s.resize(what, sizes[what])
	}
	return s
}

var opening = time.Now().AddDate(-1, 0, 0).Truncate(time.Hour)

// timeOf returns the timestamp of the event with this number.
func timeOf(n int) time.Time { return opening.Add(time.Duration(n) * time.Second) }

// resize changes a size. Only groups and streams can become fewer.
func (s *shop) resize(what size, n int) {
	s.t.Helper()
	ctx := s.t.Context()
	before := s.sizes[what]
	s.sizes[what] = n
	switch what {
	case events:
		s.appendOrders(before, n)
		check(s.t, errorOf(s.client.EnsureStream(ctx, "orders", &rheo.StreamConfig{MaxAge: time.Since(timeOf(n / 2))})))
		check(s.t, s.billing.Seek(ctx, rheo.End))
	case deadLetters:
		s.rejectFirst(n)
	case scheduled:
		var later []rheo.ScheduledEvent
		for i := before; i < n; i++ {
			later = append(later, rheo.ScheduledEvent{Name: fmt.Sprint("reminder-", i), At: time.Now().AddDate(0, 0, 3)})
		}
		for some := range slices.Chunk(later, store.MaxBatch) {
			check(s.t, errorOf(s.orders.Schedule(ctx, some...)))
		}
	case groups:
		for i := before; i < n; i++ {
			check(s.t, errorOf(s.orders.EnsureGroup(ctx, fmt.Sprint("group-", i), &rheo.GroupConfig{Ordering: rheo.OrderingNone})))
		}
		for i := n; i < before; i++ {
			check(s.t, s.orders.Group(fmt.Sprint("group-", i)).Delete(ctx))
		}
	case streams:
		for i := before; i < n; i++ {
			s.createStream(fmt.Sprint("tenant-", i))
		}
		for i := n; i < before; i++ {
			check(s.t, s.client.Stream(fmt.Sprint("tenant-", i)).Delete(ctx))
			s.sizes[deleted]++
		}
	case deleted:
		for i := before; i < n; i++ {
			check(s.t, s.createStream(fmt.Sprint("former-", i)).Delete(ctx))
		}
	}
}

func (s *shop) createStream(name string) *rheo.Stream {
	s.t.Helper()
	stream, err := s.client.EnsureStream(s.t.Context(), name, nil)
	check(s.t, err)
	_, err = stream.Append(s.t.Context(), rheo.Event{})
	check(s.t, err)
	_, err = stream.EnsureGroup(s.t.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, Start: rheo.End})
	check(s.t, err)
	return stream
}

func (s *shop) appendOrders(from, to int) {
	s.t.Helper()
	if s.insertOrders != nil {
		s.insertOrders(from, to)
		return
	}
	const batch = 250
	for ; from < to; from += batch {
		orders := make([]rheo.Event, min(batch, to-from))
		for i := range orders {
			n := from + i
			orders[i] = rheo.Event{
				ID: fmt.Sprint("order-", n), Key: fmt.Sprint("customer-", n), Type: "order.placed", Timestamp: timeOf(n),
				Payload: rheo.JSON(map[string]any{"number": n, "note": strings.Repeat("x", 100)}),
			}
		}
		_, err := s.orders.Append(s.t.Context(), orders...)
		check(s.t, err)
	}
}

// clock is that of the machine, unless the shop makes old dead letters.
type clock struct{ isMonthAgo atomic.Bool }

func (c *clock) Now() time.Time {
	if c.isMonthAgo.Load() {
		return time.Now().AddDate(0, -1, 0)
	}
	return time.Now()
}

// rejectFirst makes old dead letters of the first n events that billing gets, and adds one of today.
func (s *shop) rejectFirst(n int) {
	s.t.Helper()
	ctx := s.t.Context()
	s.clock.isMonthAgo.Store(true)
	check(s.t, s.billing.Seek(ctx, rheo.Beginning))
	for n > 0 {
		n -= len(settleSome(s.t, s.store, s.billing, min(n, 1000), reject))
	}
	s.clock.isMonthAgo.Store(false)
	s.failNewEvent(reject)
}

// failNewEvent lets billing skip all events, and then fail on a new one.
func (s *shop) failNewEvent(how store.Settlement) rheo.Event {
	s.t.Helper()
	check(s.t, s.billing.Seek(s.t.Context(), rheo.End))
	check(s.t, errorOf(s.orders.Append(s.t.Context(), s.newEvent())))
	return settleSome(s.t, s.store, s.billing, 1, how)[0].Event
}

// settleSome fetches at least one event and at most n, and settles them.
func settleSome(t *testing.T, s rheo.Store, group *rheo.Group, n int, how store.Settlement) []*rheo.Delivery {
	t.Helper()
	stream := group.Stream().Name()
	deliveries, _, err := s.Fetch(t.Context(), store.FetchRequest{Stream: stream, Group: group.Name(), Consumer: "test", Max: n, LeaseDuration: time.Minute})
	if err != nil || len(deliveries) == 0 {
		t.Fatalf("the group %s has got no event: %v", group.Name(), err)
	}
	r := store.SettleRequest{Stream: stream, Group: group.Name()}
	for _, d := range deliveries {
		how.Lease = d.Lease
		r.Settlements = append(r.Settlements, how)
	}
	results, err := s.Settle(t.Context(), r)
	check(t, errors.Join(append(results, err)...))
	return deliveries
}

func (s *shop) listStreams() []string {
	names := []string{"orders"}
	for i := 1; i < s.sizes[streams]; i++ {
		names = append(names, fmt.Sprint("tenant-", i))
	}
	return names
}

// listBilling returns the group billing of each stream.
func (s *shop) listBilling() (all []*rheo.Group) {
	for _, name := range s.listStreams() {
		all = append(all, s.client.Stream(name).Group("billing"))
	}
	return all
}

func (s *shop) newName() string {
	s.serial++
	return fmt.Sprint("new-", s.serial)
}

// newEvent returns an event that follows the last order. All of them go to one partition, so that chance does not change a cost.
func (s *shop) newEvent() rheo.Event {
	return rheo.Event{ID: s.newName(), Key: "regular", Timestamp: timeOf(s.sizes[events])}
}

// recent returns the time of the 20th order from the end.
func (s *shop) recent() time.Time { return timeOf(s.sizes[events] - 20) }

// middle selects 20 orders in the middle of the log.
func (s *shop) middle() rheo.Filter {
	return rheo.Filter{Since: timeOf(s.sizes[events] / 2), Before: timeOf(s.sizes[events]/2 + 20)}
}
