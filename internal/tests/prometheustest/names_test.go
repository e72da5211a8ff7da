package prometheustest

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.yaml.in/yaml/v3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/memstore"
)

// metricName matches the names of metrics in Prometheus, and of the labels in labelNames.
var metricName = regexp.MustCompile(`\brheo_[a-z_]+`)

var labelNames = []string{
	"rheo_stream", "rheo_group", "rheo_operation", "rheo_outcome", "rheo_reason", "rheo_kind", "rheo_cause", "rheo_severity", "rheo_type",
}

// TestNames checks that the alert rules and the dashboard use only metrics that exist, and that the guide and the dashboard have all
// of them.
func TestNames(t *testing.T) {
	t.Parallel()
	served := serveMetrics(t)
	dashboard, guide := readFile(t, "docs/grafana/rheo.json"), readFile(t, "docs/reference/metrics.md")
	for file, content := range map[string]string{"the dashboard": dashboard, "an alert rule": readFile(t, rulesFile)} {
		names := metricName.FindAllString(content, -1)
		if len(names) == 0 {
			t.Errorf("%s uses no metric", file)
		}
		for _, name := range names {
			if !slices.Contains(labelNames, name) && !slices.Contains(served, name) {
				t.Errorf("%s uses %s, which does not exist", file, name)
			}
		}
	}
	explained := strings.ReplaceAll(guide, ".", "_") // it has the names of OpenTelemetry
	for _, name := range served {
		if strings.HasSuffix(name, "_bucket") || strings.HasSuffix(name, "_sum") {
			continue
		}
		name = strings.TrimSuffix(name, "_count")
		if !strings.Contains(dashboard, name) {
			t.Errorf("the dashboard does not show %s", name)
		}
		name = strings.TrimSuffix(strings.TrimSuffix(name, "_total"), "_seconds")
		if !strings.Contains(explained, "`"+name+"`") {
			t.Errorf("the guide does not explain %s", name)
		}
	}
}

// directTx is a transaction that changes the store at once.
type directTx struct{}

func (directTx) Bind(s rheo.Store) (rheo.Store, error) { return s, nil }

// serveMetrics returns the names of all metrics in Prometheus.
func serveMetrics(t *testing.T) (names []string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		registry := client.NewRegistry()
		exporter, err := prometheus.New(prometheus.WithRegisterer(registry))
		must(t, err)
		observer := rheootel.New(&rheootel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(exporter))})
		rheoClient := rheo.New(memstore.New(nil), &rheo.Options{Observer: observer, Logger: slog.New(slog.DiscardHandler)})
		orders, err := rheoClient.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{MaxAge: time.Hour})
		must(t, err)
		billing, err := orders.EnsureGroup(t.Context(), "billing", nil)
		must(t, err)
		gauges, err := observer.RegisterGauges(rheoClient, &rheootel.GaugeOptions{AllGroups: true})
		must(t, err)
		for range 2 { // the second one is a duplicate
			_, err = orders.Append(t.Context(), rheo.Event{ID: "order-1"})
			must(t, err)
		}
		must(t, orders.AppendTx(t.Context(), directTx{}, rheo.Event{}))

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		must(t, rheo.NewConsumer(billing, func(context.Context, *rheo.Delivery) error {
			time.Sleep(20 * time.Second) // until the lease was renewed
			names = append(names, listMetrics(t, registry)...)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx))
		names = append(names, listMetrics(t, registry)...)
		must(t, billing.Delete(t.Context()))
		names = append(names, listMetrics(t, registry)...)
		must(t, gauges.Unregister())
	})
	slices.Sort(names)
	return slices.Compact(names)
}

func listMetrics(t *testing.T, registry *client.Registry) (names []string) {
	t.Helper()
	families, err := registry.Gather()
	must(t, err)
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "rheo_") {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if strings.HasPrefix(l.GetName(), "rheo_") && !slices.Contains(labelNames, l.GetName()) {
					t.Errorf("%s has the label %s", f.GetName(), l.GetName())
				}
			}
		}
		if len(f.GetMetric()) > 0 && f.GetMetric()[0].GetHistogram() != nil {
			names = append(names, f.GetName()+"_bucket", f.GetName()+"_count", f.GetName()+"_sum")
		} else {
			names = append(names, f.GetName())
		}
	}
	return names
}

// TestDashboard checks that each panel has an ID of its own, a title and queries.
func TestDashboard(t *testing.T) {
	t.Parallel()
	var dashboard struct {
		Title         string
		SchemaVersion int
		Panels        []struct {
			ID      int
			Type    string
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must(t, json.Unmarshal([]byte(readFile(t, "docs/grafana/rheo.json")), &dashboard))
	if dashboard.Title == "" || dashboard.SchemaVersion == 0 || len(dashboard.Panels) == 0 {
		t.Error("the file is not a dashboard")
	}
	seen := map[int]bool{}
	for _, p := range dashboard.Panels {
		if seen[p.ID] {
			t.Errorf("two panels have the ID %d", p.ID)
		}
		seen[p.ID] = true
		if p.Title == "" || p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %d has no title or no query", p.ID)
		}
		for _, target := range p.Targets {
			if strings.Count(target.Expr, "(") != strings.Count(target.Expr, ")") || strings.Count(target.Expr, "{") != strings.Count(target.Expr, "}") {
				t.Errorf("panel %q has brackets that do not match: %s", p.Title, target.Expr)
			}
		}
	}
}

var findingExpr = regexp.MustCompile(`rheo_group_finding\{rheo_cause=~?"([\w|]+)"`)

// TestAlertRules checks that Prometheus can load the shipped rules, and that the guides say what to do for each alert.
func TestAlertRules(t *testing.T) {
	t.Parallel()
	var file struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Expr, For    string
				KeepFiringFor       string `yaml:"keep_firing_for"`
				Labels, Annotations map[string]string
			}
		}
	}
	guide := readFile(t, "docs/guides/operate.md")
	_, findings, _ := strings.Cut(readFile(t, "docs/reference/diagnosis.md"), "\n## Findings\n")
	findings, _, _ = strings.Cut(findings, "\n#")
	decoder := yaml.NewDecoder(strings.NewReader(readFile(t, rulesFile)))
	decoder.KnownFields(true)
	must(t, decoder.Decode(&file))
	if len(file.Groups) != 1 || len(file.Groups[0].Rules) < 4 {
		t.Fatalf("too few rules: %+v", file)
	}
	for _, rule := range file.Groups[0].Rules {
		if rule.Alert == "" || rule.Expr == "" || rule.Labels["severity"] == "" || rule.Annotations["summary"] == "" {
			t.Errorf("rule %q is not complete", rule.Alert)
		}
		parts := findingExpr.FindStringSubmatch(rule.Expr)
		if parts == nil {
			if !strings.Contains(guide, "\n### "+rule.Alert+"\n") {
				t.Errorf("the guide does not explain the alert %s", rule.Alert)
			}
			continue
		}
		if !strings.Contains(rule.Annotations["description"], "Run: rheo group info") {
			t.Errorf("the alert %s names no command", rule.Alert)
		}
		for cause := range strings.SplitSeq(parts[1], "|") {
			if !regexp.MustCompile(`\n\|[^|]*\b` + cause + `\b[^|]*\|`).MatchString(findings) {
				t.Errorf("the table of findings lacks %s, which fires %s", cause, rule.Alert)
			}
		}
	}
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("..", "..", "..", filepath.FromSlash(file)))
	must(t, err)
	return string(content)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
