package cli

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A measurement produces one row of the benchmark.
type measurement struct {
	benchRow
	connection *connection
	options    *benchOptions
	stream     *rheo.Stream
	group      *rheo.Group

	began     time.Time
	elapsed   time.Duration
	allocs    uint64
	done      atomic.Int64 // events completed
	latencies []time.Duration
}

func (m *measurement) measureRow(ctx context.Context) (benchResult, error) {
	var err error
	name := fmt.Sprintf("%s-%s-%d-%d", m.options.streamPrefix, m.operation, m.batchSize, m.callers)
	if m.stream, err = m.connection.EnsureStream(ctx, name, &rheo.StreamConfig{Partitions: m.options.partitions}); err != nil {
		return benchResult{}, err
	}
	if m.group, err = m.stream.EnsureGroup(ctx, "bench", &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
		return benchResult{}, err
	}
	if err := m.run(m, ctx); err != nil {
		return benchResult{}, err
	}
	return m.newResult(), ctx.Err()
}

func (m *measurement) newResult() benchResult {
	events := m.done.Load()
	r := benchResult{
		Operation: m.operation, BatchSize: m.batchSize, Callers: m.callers, Events: events, Seconds: m.elapsed.Seconds(),
		EventsPerSecond: float64(events) / m.elapsed.Seconds(), AllocsPerEvent: float64(m.allocs) / float64(max(events, 1)),
	}
	if len(m.latencies) > 0 {
		slices.Sort(m.latencies)
		r.P50Milliseconds = m.findPercentile(50)
		r.P99Milliseconds = m.findPercentile(99)
	}
	return r
}

// findPercentile returns a latency percentile in milliseconds. m.latencies must be sorted.
func (m *measurement) findPercentile(p int) *float64 {
	ms := float64(m.latencies[len(m.latencies)*p/100].Microseconds()) / 1000
	return &ms
}

func (m *measurement) measureCall(call func() error) error {
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	m.began = time.Now()
	err := call()
	m.elapsed = time.Since(m.began)
	runtime.ReadMemStats(&after)
	m.allocs = after.Mallocs - before.Mallocs
	return err
}

func (m *measurement) isOverdue() bool { return time.Since(m.began) >= m.options.limit }

func (m *measurement) runCallers(call func(caller int) error) error {
	errs := make([]error, m.callers)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() { errs[i] = call(i) })
	}
	callers.Wait()
	return errors.Join(errs...)
}

func (m *measurement) newEvents(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	now := time.Now()
	for i := range events {
		events[i] = rheo.Event{Timestamp: now, Payload: m.options.payloadJSON}
	}
	return events
}

// appendEvents appends from all callers until the time limit or the event limit is reached.
func (m *measurement) appendEvents(ctx context.Context, appended *atomic.Int64) error {
	var claimed atomic.Int64
	return m.runCallers(func(int) error {
		for !m.isOverdue() {
			end := claimed.Add(int64(m.batchSize))
			n := min(m.batchSize, m.options.events-int(end)+m.batchSize)
			if n <= 0 {
				return nil
			}
			if _, err := m.stream.Append(ctx, m.newEvents(n)...); err != nil {
				return err
			}
			appended.Add(int64(n))
		}
		return nil
	})
}

func (m *measurement) measureAppend(ctx context.Context) error {
	return m.measureCall(func() error { return m.appendEvents(ctx, &m.done) })
}

// fillBatch is the batch size for building a backlog.
const fillBatch = 1000

// measureFetch calls the store directly, without a consumer.
func (m *measurement) measureFetch(ctx context.Context) error {
	for left := m.options.events; left > 0; left -= fillBatch {
		if _, err := m.stream.Append(ctx, m.newEvents(min(left, fillBatch))...); err != nil {
			return err
		}
	}
	return m.measureCall(func() error {
		return m.runCallers(func(caller int) error {
			for !m.isOverdue() {
				n, err := m.fetchBatch(ctx, "caller-"+strconv.Itoa(caller))
				if err != nil || n == 0 {
					return err
				}
				m.done.Add(int64(n))
			}
			return nil
		})
	})
}

func (m *measurement) fetchBatch(ctx context.Context, consumer string) (int, error) {
	const leaseDuration = 30 * time.Second
	deliveries, _, err := m.connection.store.Fetch(ctx, store.FetchRequest{
		Stream: m.stream.Name(), Group: m.group.Name(), Consumer: consumer, Max: m.batchSize, LeaseDuration: leaseDuration,
	})
	if err != nil || len(deliveries) == 0 {
		return 0, err
	}
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
	}
	errs, err := m.connection.store.Settle(ctx, store.SettleRequest{
		Stream: m.stream.Name(), Group: m.group.Name(), Settlements: settlements,
	})
	return len(deliveries), errors.Join(append(errs, err)...)
}

// consumeWhile runs a consumer until produce has returned and all the events that it appended have been handled.
func (m *measurement) consumeWhile(
	ctx context.Context, handler rheo.Handler, produce func(ctx context.Context) (appended int64, err error),
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	all := make(chan struct{}, 1)
	var target atomic.Int64
	target.Store(-1)
	consumer := rheo.NewConsumer(m.group, func(ctx context.Context, d *rheo.Delivery) error {
		err := handler(ctx, d)
		if m.done.Add(1) == target.Load() {
			all <- struct{}{}
		}
		return err
	}, &rheo.ConsumerOptions{Concurrency: m.options.concurrency, MaxInFlight: m.options.maxInFlight})
	var running sync.WaitGroup
	var failure error
	running.Go(func() {
		failure = consumer.Run(ctx)
		cancel()
	})
	appended, err := produce(ctx)
	if err == nil {
		target.Store(appended)
		if m.done.Load() < appended {
			select {
			case <-all:
			case <-ctx.Done():
			}
		}
	}
	cancel() // Run returns after the last events are acknowledged
	running.Wait()
	return errors.Join(err, failure)
}

func (m *measurement) measureCycle(ctx context.Context) error {
	latencies := make([]time.Duration, m.options.events)
	var next atomic.Int64
	err := m.measureCall(func() error {
		return m.consumeWhile(ctx, func(_ context.Context, d *rheo.Delivery) error {
			if i := next.Add(1); int(i) <= len(latencies) {
				latencies[i-1] = time.Since(d.Timestamp)
			}
			return nil
		}, func(ctx context.Context) (int64, error) {
			var appended atomic.Int64
			err := m.appendEvents(ctx, &appended)
			return appended.Load(), err
		})
	})
	m.latencies = latencies[:min(int(next.Load()), len(latencies))]
	return err
}

func (m *measurement) measureLatency(ctx context.Context) error {
	arrived := make(chan time.Duration, 1)
	return m.measureCall(func() error {
		return m.consumeWhile(ctx, func(_ context.Context, d *rheo.Delivery) error {
			arrived <- time.Since(d.Timestamp)
			return nil
		}, func(ctx context.Context) (n int64, err error) {
			for ; n < int64(m.options.events) && !m.isOverdue(); n++ {
				if _, err := m.stream.Append(ctx, m.newEvents(1)...); err != nil {
					return n, err
				}
				select {
				case latency := <-arrived:
					m.latencies = append(m.latencies, latency)
				case <-ctx.Done():
					return n, ctx.Err()
				}
			}
			return n, nil
		})
	})
}
