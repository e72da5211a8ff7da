package bench

import (
	"context"
	"errors"
	"flag"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var waitingEvents = flag.Int("events", 1_000_000, "how many events wait in BenchmarkWaiting")

// waitingScene is a way in which many events wait.
type waitingScene struct {
	name     string
	ordering rheo.Ordering
	key      func(i int) string
}

var waitingScenes = []waitingScene{
	{"retries", rheo.OrderingNone, strconv.Itoa},
	{"one-key", rheo.OrderingKey, func(int) string { return "0" }},
	{"two-keys", rheo.OrderingKey, func(i int) string { return strconv.Itoa(i % 2) }},
}

// BenchmarkWaiting lets two groups handle the same healthy events of one partition in turns. In the group "with", many earlier events wait for
// an hour. One op is 10,000 events for each group. Round trips and WAL are those of one event: its append, fetch and acknowledgement.
//
//	go test -run '^$' -bench Waiting/postgres -benchtime 10x -events 100000
func BenchmarkWaiting(b *testing.B) {
	for _, s := range waitingStores {
		for _, scene := range waitingScenes {
			b.Run(s.name+"/"+scene.name, func(b *testing.B) { benchmarkWaiting(b, s.start(b), scene) })
		}
	}
}

var waitingGroups = [2]string{"without", "with"}

func benchmarkWaiting(b *testing.B, place waitingPlace, scene waitingScene) {
	b.Helper()
	const events = 10_000
	w := newWaitingRun(b, place.direct)
	w.letWait(scene)
	var elapsed [2]time.Duration
	for round := 0; b.Loop(); round++ {
		w.appendEvents(events, healthyKey)
		for turn := range 2 {
			i := (round + turn) % 2
			elapsed[i] += w.consumeEvents(waitingGroups[i], events)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(elapsed[0].Seconds()/elapsed[1].Seconds(), "ratio")
	for i, group := range waitingGroups {
		b.ReportMetric(float64(b.N*events)/elapsed[i].Seconds(), "events/s-"+group)
	}
	b.ReportMetric(float64(w.heap)/(1<<20), "heap-MiB")
	if place.wal != nil {
		w.reportCost("WAL", place.wal)
	}
	if place.proxy != nil {
		newWaitingRun(b, place.proxied).reportCost("trips", place.proxy.Trips)
	}
}

func healthyKey(i int) string { return "healthy-" + strconv.Itoa(i%5000) }

// waitingRun is one client of the stream.
type waitingRun struct {
	*testing.B
	*rheoSession
	heap uint64 // the most that was in use at the end of a consumer's work
}

func newWaitingRun(b *testing.B, s rheo.Store) *waitingRun {
	b.Helper()
	session, err := openRheo(b.Context(), s, 1)
	w := &waitingRun{B: b, rheoSession: session}
	w.check(err)
	b.Cleanup(func() { w.check(session.Close()) })
	return w
}

func (w *waitingRun) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *waitingRun) appendEvents(n int, key func(i int) string) {
	const batch = 1000
	for done := 0; done < n; done += batch {
		events := make([]rheo.Event, min(batch, n-done))
		for i := range events {
			events[i] = rheo.Event{Key: key(done + i), Type: "order", Payload: []byte(`{"total":100}`)}
		}
		_, err := w.stream.Append(w.Context(), events...)
		w.check(err)
	}
}

// letWait creates both groups, and fails all events that the group "with" can get.
func (w *waitingRun) letWait(scene waitingScene) {
	w.appendEvents(*waitingEvents, scene.key)
	for _, group := range waitingGroups {
		_, err := w.stream.EnsureGroup(w.Context(), group, &rheo.GroupConfig{Ordering: scene.ordering})
		w.check(err)
	}
	w.check(w.store.Seek(w.Context(), rheoStream, "without", []int64{int64(*waitingEvents)}))
	for w.settleNext("with", 1000, store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "the network is down"}) > 0 {
		continue
	}
	info, err := w.stream.Group("with").Info(w.Context())
	w.check(err)
	if info.Retrying != int64(*waitingEvents) {
		w.Fatalf("only %d events wait: the partition has stopped", info.Retrying)
	}
}

// settleNext fetches up to limit events and settles them. It returns how many it has got or skipped.
func (w *waitingRun) settleNext(group string, limit int, how store.Settlement) int64 {
	deliveries, report, err := w.store.Fetch(w.Context(), store.FetchRequest{
		Stream: rheoStream, Group: group, Consumer: "bench", Max: limit, LeaseDuration: time.Minute,
	})
	w.check(err)
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = how
		settlements[i].Lease = d.Lease
	}
	if len(settlements) > 0 {
		results, err := w.store.Settle(w.Context(), store.SettleRequest{Stream: rheoStream, Group: group, Settlements: settlements})
		w.check(errors.Join(append(results, err)...))
	}
	return int64(len(deliveries)) + report.Skipped
}

// consumeEvents returns how long a consumer with the default options takes for n events.
func (w *waitingRun) consumeEvents(group string, n int64) (elapsed time.Duration) {
	ctx, stop := context.WithTimeout(w.Context(), time.Minute)
	defer stop()
	var handled atomic.Int64
	start := time.Now()
	w.check(rheo.NewConsumer(w.stream.Group(group), func(context.Context, *rheo.Delivery) error {
		if handled.Add(1) == n {
			elapsed = time.Since(start)
			var memory runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&memory)
			w.heap = max(w.heap, memory.HeapAlloc)
			stop()
		}
		return nil
	}, nil).Run(ctx))
	if handled.Load() != n {
		w.Fatalf("the group %q has handled %d of %d events", group, handled.Load(), n)
	}
	return elapsed
}

// reportCost reports how much a counter grows for one healthy event. It takes the lower quartile, because work in the background adds to some.
func (w *waitingRun) reportCost(unit string, counter func() int64) {
	const events = 101
	var costs [2][]int64
	for n := range events {
		before := counter()
		w.appendEvents(1, func(int) string { return healthyKey(n) })
		appending := counter() - before
		for turn := range 2 {
			i := (n + turn) % 2
			before = counter()
			if w.settleNext(waitingGroups[i], 1, store.Settlement{Outcome: store.Acknowledge}) != 1 {
				w.Fatalf("the group %q has not got its event", waitingGroups[i])
			}
			costs[i] = append(costs[i], appending+counter()-before)
		}
	}
	for i, group := range waitingGroups {
		slices.Sort(costs[i])
		w.ReportMetric(float64(costs[i][events/4]), unit+"-"+group)
	}
}
