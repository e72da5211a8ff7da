package bench

import (
	"context"
	"errors"
	"flag"
	"fmt"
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

var (
	waitingEvents = flag.Int("events", 1_000_000, "how many events wait in BenchmarkWaiting")
	onlyScene     = flag.String("scene", "", "the only scene of BenchmarkWaiting: retries, one-key or two-keys")
)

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
// The scenes of a store are set up at the same time, each in a database of its own, and measured one after the other. So the heap is that of all
// of them, while a consumer has just handled 10,000 events: beside a tenth of the waiting events, and beside all.
//
//	go test -run '^$' -bench Waiting/postgres -benchtime 10x -events 100000 -scene retries
func BenchmarkWaiting(b *testing.B) {
	for _, s := range waitingStores {
		b.Run(s.name, func(b *testing.B) {
			var runs []*waitingRun
			for _, scene := range waitingScenes {
				if *onlyScene == "" || *onlyScene == scene.name {
					runs = append(runs, newWaitingRun(b, s.start(b), scene))
				}
			}
			heapsOfTenth := growScenes(b, runs, 0, *waitingEvents/10)
			heaps := growScenes(b, runs, *waitingEvents/10, *waitingEvents)
			for i, w := range runs {
				b.Run(w.scene.name, func(b *testing.B) {
					w.B = b
					w.compareGroups()
					b.ReportMetric(heapsOfTenth[i], "heap-MiB-tenth")
					b.ReportMetric(heaps[i], "heap-MiB-all")
				})
			}
		})
	}
}

const healthyEvents = 10_000

var waitingGroups = [2]string{"without", "with"}

// growScenes raises the number of waiting events in all scenes, and returns the heap of each one's consumer.
func growScenes(b *testing.B, runs []*waitingRun, from, to int) (heaps []float64) {
	b.Helper()
	errs := make([]error, len(runs))
	var all sync.WaitGroup
	for i, w := range runs {
		all.Go(func() { errs[i] = w.letWait(from, to) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		b.Fatal(err)
	}
	for _, w := range runs {
		w.closeConns()
	}
	for _, w := range runs {
		heaps = append(heaps, w.measureHeap())
	}
	return heaps
}

func healthyKey(i int) string { return "healthy-" + strconv.Itoa(i%5000) }

// waitingRun is a scene in its database.
type waitingRun struct {
	*testing.B
	*rheoSession
	place waitingPlace
	scene waitingScene
}

func newWaitingRun(b *testing.B, place waitingPlace, scene waitingScene) *waitingRun {
	b.Helper()
	w := &waitingRun{B: b, place: place, scene: scene}
	w.openStore(place.direct)
	for _, group := range waitingGroups {
		_, err := w.stream.EnsureGroup(b.Context(), group, &rheo.GroupConfig{Ordering: scene.ordering})
		w.check(err)
	}
	return w
}

func (w *waitingRun) openStore(s rheo.Store) {
	session, err := openRheo(w.Context(), s, 1)
	closeLater(w.B, session, err)
	w.rheoSession = session
}

func (w *waitingRun) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// compareGroups reports the speed and the costs of both groups.
func (w *waitingRun) compareGroups() {
	b := w.B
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
	if w.place.wal != nil {
		w.reportCost("WAL", w.place.wal)
	}
	if w.place.proxy != nil {
		w.openStore(w.place.proxied)
		w.reportCost("trips", w.place.proxy.Trips)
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

// letWait raises the number of waiting events. It fails all that the group "with" can get, and the other group skips them.
func (w *waitingRun) letWait(from, to int) error {
	for i := from; i < to; i += store.MaxBatch {
		if err := w.appendEvents(i, min(i+store.MaxBatch, to), w.scene.key); err != nil {
			return err
		}
	}
	retry := store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "the network is down"}
	for {
		if n, err := w.settleNext("with", store.MaxBatch, retry); err != nil {
			return err
		} else if n == 0 {
			break
		}
	}
	info, err := w.stream.Group("with").Info(w.Context())
	if err != nil {
		return err
	}
	if info.Retrying != int64(to) {
		return fmt.Errorf("%s: %d of %d events wait: the partition has stopped", w.scene.name, info.Retrying, to)
	}
	return w.store.Seek(w.Context(), rheoStream, "without", []int64{info.Partitions[0].Last})
}

func (w *waitingRun) closeConns() {
	if w.place.closeConns != nil {
		w.place.closeConns()
	}
}

// measureHeap lets both groups handle healthy events, and returns the MiB that are in use before the consumer of the group "with" stops.
func (w *waitingRun) measureHeap() float64 {
	var memory runtime.MemStats
	w.check(w.appendEvents(0, healthyEvents, healthyKey))
	w.closeConns()
	w.consumeEvents("without", func() {})
	w.consumeEvents("with", func() {
		runtime.GC()
		runtime.GC() // a sync.Pool keeps its items for one more collection
		runtime.ReadMemStats(&memory)
	})
	return float64(memory.HeapAlloc) / (1 << 20)
}

// settleNext fetches up to limit events and settles them. It returns how many it has got or skipped.
func (w *waitingRun) settleNext(group string, limit int, how store.Settlement) (int64, error) {
	deliveries, report, err := w.store.Fetch(w.Context(), store.FetchRequest{
		Stream: rheoStream, Group: group, Consumer: "bench", Max: limit, LeaseDuration: time.Hour,
	})
	if err != nil || len(deliveries) == 0 {
		return report.Skipped, err
	}
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = how
		settlements[i].Lease = d.Lease
	}
	results, err := w.store.Settle(w.Context(), store.SettleRequest{Stream: rheoStream, Group: group, Settlements: settlements})
	return int64(len(deliveries)) + report.Skipped, errors.Join(append(results, err)...)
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
			if got, err := w.settleNext(waitingGroups[i], 1, store.Settlement{Outcome: store.Acknowledge}); got != 1 || err != nil {
				w.Fatalf("the group %q has not got its event: %v", waitingGroups[i], err)
			}
			costs[i] = append(costs[i], appending+counter()-before)
		}
	}
	for i, group := range waitingGroups {
		slices.Sort(costs[i])
		w.ReportMetric(float64(costs[i][events/4]), unit+"-"+group)
	}
}
