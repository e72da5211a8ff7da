package bench

import (
	"context"
	"errors"
	"flag"
	"runtime"
	"slices"
	"strconv"
	"sync"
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
// The heap is that of a process whose consumer has just handled 10,000 events, beside a tenth of the waiting events and beside all.
//
//	go test -run '^$' -bench Waiting/postgres -benchtime 10x -events 100000
func BenchmarkWaiting(b *testing.B) {
	for _, s := range waitingStores {
		for _, scene := range waitingScenes {
			b.Run(s.name+"/"+scene.name, func(b *testing.B) { benchmarkWaiting(b, s.start(b), scene) })
		}
	}
}

const healthyEvents = 10_000

var waitingGroups = [2]string{"without", "with"}

func benchmarkWaiting(b *testing.B, place waitingPlace, scene waitingScene) {
	b.Helper()
	began := time.Now()
	w := newWaitingRun(b, place.direct)
	for _, group := range waitingGroups {
		_, err := w.stream.EnsureGroup(b.Context(), group, &rheo.GroupConfig{Ordering: scene.ordering})
		w.check(err)
	}
	w.letWait(scene, 0, *waitingEvents/10)
	heapOfTenth := w.measureHeap()
	w.letWait(scene, *waitingEvents/10, *waitingEvents)
	heap := w.measureHeap()
	setUp := time.Since(began)
	var elapsed [2]time.Duration
	for round := 0; b.Loop(); round++ {
		w.check(w.appendEvents(0, healthyEvents, healthyKey))
		for turn := range 2 {
			i := (round + turn) % 2
			elapsed[i] += w.consumeEvents(waitingGroups[i], func() {})
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(elapsed[0].Seconds()/elapsed[1].Seconds(), "ratio")
	for i, group := range waitingGroups {
		b.ReportMetric(float64(b.N*healthyEvents)/elapsed[i].Seconds(), "events/s-"+group)
	}
	b.ReportMetric(heapOfTenth, "heap-MiB-tenth")
	b.ReportMetric(heap, "heap-MiB-all")
	b.ReportMetric(setUp.Seconds(), "set-up-s")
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

// appendEvents appends one batch, with the keys of the numbers in [from, to).
func (w *waitingRun) appendEvents(from, to int, key func(i int) string) error {
	events := make([]rheo.Event, to-from)
	for i := range events {
		events[i] = rheo.Event{Key: key(from + i), Type: "order", Payload: []byte(`{"total":100}`)}
	}
	_, err := w.stream.Append(w.Context(), events...)
	return err
}

// letWait raises the number of waiting events. While it appends them, it fails all that the group "with" can get. The other group skips them.
func (w *waitingRun) letWait(scene waitingScene, from, to int) {
	appended := make(chan error, to/store.MaxBatch+1)
	var appender sync.WaitGroup
	defer appender.Wait()
	appender.Go(func() {
		defer close(appended)
		for i := from; i < to; i += store.MaxBatch {
			appended <- w.appendEvents(i, min(i+store.MaxBatch, to), scene.key)
		}
	})
	for err := range appended {
		w.check(err)
		for w.settleNext("with", store.MaxBatch, store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "the network is down"}) > 0 {
			continue
		}
	}
	info, err := w.stream.Group("with").Info(w.Context())
	w.check(err)
	if info.Retrying != int64(to) {
		w.Fatalf("%d of %d events wait: the partition has stopped", info.Retrying, to)
	}
	w.check(w.store.Seek(w.Context(), rheoStream, "without", []int64{info.Partitions[0].Last}))
}

// measureHeap lets both groups handle healthy events, and returns the MiB that are in use before the consumer of the group "with" stops.
func (w *waitingRun) measureHeap() float64 {
	var memory runtime.MemStats
	w.check(w.appendEvents(0, healthyEvents, healthyKey))
	w.consumeEvents("without", func() {})
	w.consumeEvents("with", func() {
		runtime.GC()
		runtime.GC() // a sync.Pool keeps its items for one more collection
		runtime.ReadMemStats(&memory)
	})
	return float64(memory.HeapAlloc) / (1 << 20)
}

// settleNext fetches up to limit events and settles them. It returns how many it has got or skipped.
func (w *waitingRun) settleNext(group string, limit int, how store.Settlement) int64 {
	deliveries, report, err := w.store.Fetch(w.Context(), store.FetchRequest{
		Stream: rheoStream, Group: group, Consumer: "bench", Max: limit, LeaseDuration: time.Hour,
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

// consumeEvents returns how long a consumer with the default options takes for the healthy events. Its last handler calls atEnd.
func (w *waitingRun) consumeEvents(group string, atEnd func()) (elapsed time.Duration) {
	ctx, stop := context.WithTimeout(w.Context(), time.Minute)
	defer stop()
	var handled atomic.Int64
	runtime.GC() // so that no group pays for the garbage of the append
	start := time.Now()
	w.check(rheo.NewConsumer(w.stream.Group(group), func(context.Context, *rheo.Delivery) error {
		if handled.Add(1) == healthyEvents {
			elapsed = time.Since(start)
			atEnd()
			stop()
		}
		return nil
	}, nil).Run(ctx))
	if handled.Load() != healthyEvents {
		w.Fatalf("the group %q has handled %d of %d events", group, handled.Load(), healthyEvents)
	}
	return elapsed
}

// reportCost reports how much a counter grows for one healthy event. It takes the lower quartile, because work in the background adds to some.
func (w *waitingRun) reportCost(unit string, counter func() int64) {
	const events = 41
	var costs [2][]int64
	for n := range events {
		before := counter()
		w.check(w.appendEvents(n, n+1, healthyKey))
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
