package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/store"
)

const benchHelp = `Measures how fast a store is. Without --store, it measures memory and a
temporary directory, and ignores RHEO_STORE. With --store, it creates streams
and leaves them there. The rows:

  append        callers append batches to a new stream
  fetch+settle  callers fetch and acknowledge batches, without a consumer
  cycle         callers append while a consumer handles the events
  latency       the same with one event at a time

Each row ends after --events events or after --time. ALLOCS is the number of
allocations per event. P50 and P99 are milliseconds from the append to the
handler. In a cycle, most of that is queueing time, because the callers append
continuously.

With --processes, it shows whether throughput scales with the number of
processes on your server. Each simulated process has its own connections. Run it
where your service runs, so that network latency is the same. It deletes its
streams. The rows:

  append        each process appends one event at a time
  consume       each process runs a consumer of one group, on a backlog

BUSY is the share of time that the handlers spent working. For example:

  rheo --store URL bench --processes 20 --handler-time 100ms --partitions 1`

type benchOptions struct {
	events, partitions, payload int
	concurrency, maxInFlight    int
	batchSizes, callers         []int
	limit                       time.Duration
	payloadJSON                 []byte
	streamPrefix                string
	processes                   []int
	handlerTime                 time.Duration
}

func (a *app) newBenchCommand() *cobra.Command {
	var o benchOptions
	var cmd *cobra.Command
	cmd = a.newCommand("bench [flags]", "Measure the throughput and latency of a store", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if err := a.completeFleetOptions(&o, cmd.Flags()); err != nil {
			return err
		}
		return a.runBenchmark(ctx, &o)
	})
	cmd.Long = benchHelp
	addInt(cmd, &o.events, "events", 100_000, 1, 1_000_000_000, "maximum number of events per row")
	addInts(cmd, &o.batchSizes, "batch-size", []int{1, 100}, 1, store.MaxBatch, "events per append; the other rows use the largest")
	addInts(cmd, &o.callers, "callers", []int{1, 8, 64}, 1, 10_000, "number of concurrent callers that append or fetch")
	addInt(cmd, &o.partitions, "partitions", 4, 1, store.MaxPartitions, "partitions per stream")
	addInt(cmd, &o.payload, "payload", 200, 2, maxPayload, "payload size in bytes")
	addInt(cmd, &o.concurrency, "concurrency", 10, 1, store.MaxBatch, "number of concurrent handlers")
	addInt(cmd, &o.maxInFlight, "max-in-flight", 1000, 1, 2*store.MaxBatch, "how many events the consumer may prefetch")
	o.limit = time.Second
	cmd.Flags().Var(durationFlag{&o.limit, 10 * time.Millisecond, time.Hour}, "time", "time limit per row")
	addInts(cmd, &o.processes, "processes", nil, 1, 1000, "simulate this many processes, as in 20 or 1,5,20")
	o.handlerTime = 100 * time.Millisecond
	cmd.Flags().Var(durationFlag{&o.handlerTime, time.Millisecond, time.Minute}, "handler-time", "with --processes: how long each handler takes")
	return cmd
}

// benchReport is the --json output of bench.
type benchReport struct {
	Go         string        `json:"go"`
	System     string        `json:"system"`
	CPUs       int           `json:"cpus"`
	Partitions int           `json:"partitions"`
	Payload    int           `json:"payload_bytes"`
	Results    []benchResult `json:"results"`
}

type benchResult struct {
	Store           string   `json:"store"`
	Operation       string   `json:"operation"`
	BatchSize       int      `json:"batch_size"`
	Callers         int      `json:"callers"`
	Events          int64    `json:"events"`
	Seconds         float64  `json:"seconds"`
	EventsPerSecond float64  `json:"events_per_second"`
	AllocsPerEvent  float64  `json:"allocs_per_event"`
	P50Milliseconds *float64 `json:"p50_ms,omitempty"`
	P99Milliseconds *float64 `json:"p99_ms,omitempty"`
	// Set only with --processes:
	Processes    int      `json:"processes,omitempty"`
	SpeedUp      float64  `json:"speed_up,omitempty"`      // relative to one process
	HandlersBusy *float64 `json:"handlers_busy,omitempty"` // 0 to 1
}

func (a *app) runBenchmark(ctx context.Context, o *benchOptions) error {
	o.payloadJSON = []byte(`"` + strings.Repeat("x", o.payload-2) + `"`)
	if o.maxInFlight > 0 { // 0 means the consumer's default
		o.maxInFlight = max(o.maxInFlight, o.concurrency)
	}
	o.streamPrefix = "bench-" + time.Now().UTC().Format("20060102-150405.000")
	report := benchReport{
		Go: runtime.Version(), System: runtime.GOOS + "/" + runtime.GOARCH, CPUs: runtime.GOMAXPROCS(0),
		Partitions: o.partitions, Payload: o.payload, Results: []benchResult{},
	}
	heading := benchHeading
	formatRow := (*benchResult).formatRow
	if len(o.processes) > 0 {
		heading = o.formatFleetHeading()
		formatRow = (*benchResult).formatFleetRow
	}
	if !a.json {
		if err := a.printText("%s, %s, %s; %s, payloads of %s\n%s", report.Go, report.System, countOf(report.CPUs, "CPU"),
			countOf(o.partitions, "partition"), countOf(o.payload, "byte"), heading); err != nil {
			return err
		}
	}
	if err := a.benchStores(ctx, o, func(r benchResult) error {
		report.Results = append(report.Results, r)
		if a.json {
			return nil
		}
		return a.printText("%s", formatRow(&r))
	}); err != nil {
		return err
	}
	if a.json {
		return writeJSON(a.stdout, report)
	}
	if len(o.processes) > 0 {
		return a.printText("\n%s", judgeFleet(report.Results))
	}
	return nil
}

func (a *app) benchStores(ctx context.Context, o *benchOptions, report func(benchResult) error) error {
	if len(o.processes) > 0 {
		return a.benchFleets(ctx, o, report)
	}
	if a.storeFlag != "" {
		return a.benchStore(ctx, a.storeFlag, o, report)
	}
	if err := a.benchStore(ctx, "memory:", o, report); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rheo-bench-")
	if err != nil {
		return err
	}
	return errors.Join(a.benchStore(ctx, "file:"+dir, o, report), os.RemoveAll(dir))
}

func (a *app) benchStore(ctx context.Context, url string, o *benchOptions, report func(benchResult) error) (err error) {
	c, err := a.connect(ctx, url, creating)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	scheme, _, _ := strings.Cut(url, ":")
	for _, row := range o.listRows() {
		bar := a.showProgress(fmt.Sprintf("%s: %s, batch size %d, callers %d", scheme, row.operation, row.batchSize, row.callers), 0, nil)
		m := &measurement{connection: c, options: o, benchRow: row}
		r, err := m.measureRow(ctx)
		bar.stop()
		if err != nil {
			return err
		}
		r.Store = scheme
		if err := report(r); err != nil {
			return err
		}
	}
	return nil
}

type benchRow struct {
	operation          string
	batchSize, callers int
	run                func(m *measurement, ctx context.Context) error
}

func (o *benchOptions) listRows() []benchRow {
	var rows []benchRow
	for _, batchSize := range o.batchSizes {
		for _, callers := range o.callers {
			rows = append(rows, benchRow{"append", batchSize, callers, (*measurement).measureAppend})
		}
	}
	largest := slices.Max(o.batchSizes)
	for _, callers := range o.callers {
		rows = append(rows, benchRow{"fetch+settle", largest, callers, (*measurement).measureFetch})
	}
	for _, callers := range o.callers {
		rows = append(rows, benchRow{"cycle", largest, callers, (*measurement).measureCycle})
	}
	return append(rows, benchRow{"latency", 1, 1, (*measurement).measureLatency})
}

const benchFormat = "%-8s %-12s %5s %7s %7s %7s %8s %6s %5s %6s"

var benchHeading = fmt.Sprintf(benchFormat, "STORE", "OPERATION", "BATCH", "CALLERS", "EVENTS", "SECONDS", "EVENTS/S", "ALLOCS", "P50", "P99")

func (r *benchResult) formatRow() string {
	return strings.TrimRight(fmt.Sprintf(benchFormat, r.Store, r.Operation, fmt.Sprint(r.BatchSize), fmt.Sprint(r.Callers),
		formatNumber(r.Events), fmt.Sprintf("%.3f", r.Seconds), formatNumber(int64(r.EventsPerSecond)), fmt.Sprintf("%.1f", r.AllocsPerEvent),
		formatMilliseconds(r.P50Milliseconds), formatMilliseconds(r.P99Milliseconds)), " ")
}

// formatMilliseconds formats a latency with at least three digits.
func formatMilliseconds(ms *float64) string {
	switch {
	case ms == nil:
		return ""
	case *ms < 10:
		return fmt.Sprintf("%.2f", *ms)
	case *ms < 100:
		return fmt.Sprintf("%.1f", *ms)
	}
	return formatNumber(int64(*ms))
}
