package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/rheo-go/rheo"
)

// A fleet is a set of simulated processes, each with its own connections and client. `rheo bench --processes 20` runs
// the same workload with 1, 10 and 20 processes, so that users can see whether more replicas would help before
// deploying them.

// completeFleetOptions validates the flags for --processes, and changes the defaults to those of an untuned service.
func (a *app) completeFleetOptions(o *benchOptions, flags *pflag.FlagSet) error {
	if len(o.processes) == 0 {
		if flags.Changed("handler-time") {
			return usagef("--handler-time needs --processes")
		}
		return nil
	}
	if a.storeFlag == "" || slices.Contains([]string{"memory", "file", "embedded"}, parseAddress(a.storeFlag).scheme) {
		return usagef("--processes needs --store with a database that processes can share; memory and files belong to one process")
	}
	if len(o.processes) == 1 {
		o.processes = append(o.processes, max(1, o.processes[0]/2))
	}
	o.processes = append(o.processes, 1)
	slices.Sort(o.processes)
	o.processes = slices.Compact(o.processes)
	if !flags.Changed("batch-size") {
		o.batchSizes = []int{1}
	}
	if !flags.Changed("callers") {
		o.callers = []int{1}
	}
	if !flags.Changed("max-in-flight") {
		o.maxInFlight = 0
	}
	if !flags.Changed("time") {
		o.limit = max(3*time.Second, 20*o.handlerTime)
	}
	if o.limit < 2*o.handlerTime {
		return usagef("--time must be at least twice --handler-time, or no handler finishes enough events")
	}
	return nil
}

func (a *app) benchFleets(ctx context.Context, o *benchOptions, report func(benchResult) error) (err error) {
	var processes []*connection
	defer func() {
		for _, c := range processes {
			err = errors.Join(err, c.close())
		}
	}()
	for range slices.Max(o.processes) {
		c, err := a.connect(ctx, a.storeFlag, creating)
		if err != nil {
			return err
		}
		processes = append(processes, c)
	}
	for _, operation := range []string{"append", "consume"} {
		var alone float64
		for _, n := range o.processes {
			bar := a.showProgress(fmt.Sprintf("%s, processes %d", operation, n), 0, nil)
			f := &fleet{options: o, operation: operation, processes: processes[:n]}
			r, err := f.measureThroughput(ctx)
			bar.stop()
			if err != nil {
				return err
			}
			if n == 1 {
				alone = r.EventsPerSecond
			}
			if alone > 0 {
				r.SpeedUp = r.EventsPerSecond / alone
			}
			r.Store = parseAddress(a.storeFlag).scheme
			if err := report(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// A fleet measures one row of the table.
type fleet struct {
	options   *benchOptions
	operation string
	processes []*connection
	streams   []*rheo.Stream // the same stream, through each process's client
}

func (f *fleet) measureThroughput(ctx context.Context) (r benchResult, err error) {
	name := fmt.Sprintf("%s-%s-%d", f.options.streamPrefix, f.operation, len(f.processes))
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second) // clean up even after Ctrl-C
		defer cancel()
		if len(f.streams) > 0 {
			// Bypass the client, which would warn about the consumers that have just stopped.
			err = errors.Join(err, f.processes[0].store.DeleteStream(ctx, name))
		}
	}()
	for _, c := range f.processes {
		stream, err := c.EnsureStream(ctx, name, &rheo.StreamConfig{Partitions: f.options.partitions})
		if err != nil {
			return r, err
		}
		f.streams = append(f.streams, stream)
	}
	if f.operation == "append" {
		r, err = f.measureAppends(ctx)
	} else {
		r, err = f.measureConsumers(ctx)
	}
	r.Operation = f.operation
	r.Processes = len(f.processes)
	return r, errors.Join(err, ctx.Err())
}

func (f *fleet) measureAppends(ctx context.Context) (benchResult, error) {
	o := f.options
	m := &measurement{options: o}
	m.batchSize = slices.Max(o.batchSizes)
	m.callers = slices.Max(o.callers) * len(f.streams)
	appendAs := func(caller int) error {
		_, err := f.streams[caller%len(f.streams)].Append(ctx, m.newEvents(m.batchSize)...)
		return err
	}
	if err := m.runCallers(appendAs); err != nil { // warm up the connections
		return benchResult{}, err
	}
	latencies := make([][]time.Duration, m.callers)
	err := m.measureCall(func() error {
		return m.runCallers(func(caller int) error {
			for isFirst := true; isFirst || !m.isOverdue() && m.done.Load() < int64(o.events); isFirst = false {
				began := time.Now()
				if err := appendAs(caller); err != nil {
					return err
				}
				latencies[caller] = append(latencies[caller], time.Since(began))
				m.done.Add(int64(m.batchSize))
			}
			return nil
		})
	})
	m.latencies = slices.Concat(latencies...)
	return m.newResult(), err
}

// measureConsumers times the processes as they work off a backlog, starting when the first event reaches a handler.
func (f *fleet) measureConsumers(ctx context.Context) (benchResult, error) {
	o := f.options
	handlers := len(f.streams) * o.concurrency
	// Append enough events that the handlers don't run out.
	backlog := min(o.events, handlers*(int(o.limit/o.handlerTime)+10))
	m := &measurement{options: o}
	for left := backlog; left > 0; left -= fillBatch {
		if _, err := f.streams[0].Append(ctx, m.newEvents(min(left, fillBatch))...); err != nil {
			return benchResult{}, err
		}
	}
	if _, err := f.streams[0].EnsureGroup(ctx, "bench", &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
		return benchResult{}, err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	started := make(chan struct{})
	noteStart := sync.OnceFunc(func() { close(started) })
	var handled atomic.Int64
	handler := func(context.Context, *rheo.Delivery) error {
		noteStart()
		select {
		case <-time.After(o.handlerTime):
			if handled.Add(1) == int64(backlog) {
				stop()
			}
		case <-running.Done():
		}
		return nil
	}
	errs := make([]error, len(f.streams))
	var consumers sync.WaitGroup
	for i, stream := range f.streams {
		consumer := rheo.NewConsumer(stream.Group("bench"), handler, &rheo.ConsumerOptions{Concurrency: o.concurrency, MaxInFlight: o.maxInFlight})
		consumers.Go(func() {
			errs[i] = consumer.Run(running)
			stop()
		})
	}
	select {
	case <-started:
	case <-running.Done():
	}
	began := time.Now()
	select {
	case <-time.After(o.limit):
	case <-running.Done():
	}
	m.elapsed = time.Since(began)
	m.done.Store(handled.Load())
	stop()
	consumers.Wait()
	r := m.newResult()
	busy := min(1, r.EventsPerSecond*o.handlerTime.Seconds()/float64(handlers))
	r.HandlersBusy = &busy
	return r, errors.Join(errs...)
}

const fleetFormat = "%-9s %9s %9s %8s %5s %6s %6s"

func (o *benchOptions) formatFleetHeading() string {
	return fmt.Sprintf("Each process has %s, and each event takes %v.\n", countOf(o.concurrency, "handler"), o.handlerTime) +
		fmt.Sprintf(fleetFormat, "OPERATION", "PROCESSES", "EVENTS/S", "SPEED-UP", "BUSY", "P50 MS", "P99 MS")
}

func (r *benchResult) formatFleetRow() string {
	busy := ""
	if r.HandlersBusy != nil {
		busy = fmt.Sprintf("%.0f%%", 100**r.HandlersBusy)
	}
	return strings.TrimRight(fmt.Sprintf(fleetFormat, r.Operation, fmt.Sprint(r.Processes), formatNumber(int64(r.EventsPerSecond)),
		fmt.Sprintf("%.1f", r.SpeedUp), busy, formatMilliseconds(r.P50Milliseconds), formatMilliseconds(r.P99Milliseconds)), " ")
}

// judgeFleet says, for appends and for consumers, whether the last increase in processes helped.
func judgeFleet(results []benchResult) string {
	rows := len(results) / 2
	if rows < 2 {
		return "To see whether more processes help, raise --processes."
	}
	appends, appendsScale := judgeStep("Appends", results[rows-2], results[rows-1])
	consumers, consumersScale := judgeStep("Consumers", results[2*rows-2], results[2*rows-1])
	if appendsScale && consumersScale {
		return appends + "\n" + consumers
	}
	return appends + "\n" + consumers + `
To find the limit, try more --partitions. If that changes nothing, the
bottleneck is the server or this machine, which runs all the processes.`
}

func judgeStep(what string, fewer, more benchResult) (verdict string, scales bool) {
	if fewer.Events == 0 {
		return what + ": too few events to tell; raise --time.", true
	}
	gain := more.EventsPerSecond / fewer.EventsPerSecond
	best := float64(more.Processes) / float64(fewer.Processes)
	share := (gain - 1) / (best - 1)
	switch {
	case share >= 0.7:
		verdict = "more processes help"
	case share >= 0.2:
		verdict = "more processes help a little"
	default:
		verdict = "more processes do not help"
	}
	return fmt.Sprintf("%s: %s. %d do %.1f times the work of %d.", what, verdict, more.Processes, gain, fewer.Processes), share >= 0.7
}
