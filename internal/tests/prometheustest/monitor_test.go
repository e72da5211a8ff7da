package prometheustest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheootel"
)

const (
	rulesFile      = "docs/prometheus/rheo-rules.yml"
	scrapeInterval = 30 * time.Second
)

// monitor scrapes the real gauges of a store, and has promtool evaluate the shipped rules on them.
type monitor struct {
	registry *client.Registry
	series   map[string]map[int]float64 // by scrape
	scrapes  int
	calls    callCounter
}

// callCounter is an observer that counts store calls.
type callCounter struct{ atomic.Int64 }

func (c *callCounter) Start(ctx context.Context, _ observe.Operation) context.Context {
	c.Add(1)
	return ctx
}

func (*callCounter) End(context.Context, observe.Operation, observe.Result) {}
func (*callCounter) Notice(context.Context, observe.Notice)                 {}

func newMonitor(t *testing.T, store rheo.Store) *monitor {
	t.Helper()
	m := &monitor{registry: client.NewRegistry(), series: make(map[string]map[int]float64)}
	exporter, err := prometheus.New(prometheus.WithRegisterer(m.registry), prometheus.WithoutScopeInfo())
	must(t, err)
	observer := rheootel.New(&rheootel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(exporter))})
	_, err = observer.RegisterGauges(rheo.New(store, &rheo.Options{Observer: &m.calls}), &rheootel.GaugeOptions{AllGroups: true})
	must(t, err)
	return m
}

// scrape is called after each scrapeInterval.
func (m *monitor) scrape(t *testing.T) {
	t.Helper()
	families, err := m.registry.Gather()
	must(t, err)
	m.scrapes++
	for _, family := range families {
		for _, one := range family.GetMetric() {
			var labels []string
			for _, l := range one.GetLabel() {
				labels = append(labels, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
			}
			name := family.GetName() + "{" + strings.Join(labels, ",") + "}"
			if m.series[name] == nil {
				m.series[name] = make(map[int]float64)
			}
			m.series[name][m.scrapes] = one.GetGauge().GetValue()
		}
	}
}

// alert is an alert that has fired, for the first time at At.
type alert struct {
	Name, Cause, Severity string
	At                    time.Duration
}

var firedAlert = regexp.MustCompile(`\{alertname="(\w+)", (?:rheo_cause="(\w+)", )?severity="(\w+)"\} ([\d.E+]+)`)

// listAlerts gives promtool a test that expects no alert, and reads the alerts from its complaint.
func (m *monitor) listAlerts(t *testing.T) (alerts []alert) {
	t.Helper()
	rules := readFile(t, rulesFile)
	var test strings.Builder
	fmt.Fprintf(&test, "rule_files: [rules.yml]\nevaluation_interval: %v\ntests:\n- interval: %[1]v\n  input_series:\n", scrapeInterval)
	for name, values := range m.series {
		fmt.Fprintf(&test, "  - series: '%s'\n    values:", name)
		for i := range m.scrapes + 1 {
			if value, ok := values[i]; ok {
				fmt.Fprintf(&test, " %.0f", value)
			} else {
				test.WriteString(" stale")
			}
		}
		test.WriteString("\n")
	}
	const query = `min by (alertname, rheo_cause, severity) (min_over_time(timestamp(ALERTS{alertstate="firing"})[%[1]v:%[2]v]))`
	fmt.Fprintf(&test, "  promql_expr_test:\n  - eval_time: %[1]v\n    expr: "+query+"\n", time.Duration(m.scrapes)*scrapeInterval, scrapeInterval)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "rules.yml"), []byte(rules), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "test.yml"), []byte(test.String()), 0o600))
	output, failure := runPromtool(t, "test", "rules", filepath.Join(dir, "test.yml"))
	for _, found := range firedAlert.FindAllStringSubmatch(output, -1) {
		seconds, err := strconv.ParseFloat(found[4], 64)
		must(t, err)
		alerts = append(alerts, alert{found[1], found[2], found[3], time.Duration(seconds) * time.Second})
	}
	if failure != nil && alerts == nil {
		t.Fatalf("promtool: %v\n%s", failure, output)
	}
	return alerts
}

func runPromtool(t *testing.T, args ...string) (string, error) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed; run make servers")
	}
	output, err := exec.Command("promtool", args...).CombinedOutput()
	return string(output), err
}
