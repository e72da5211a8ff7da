package prometheustest

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store/memstore"
)

// TestSetUp runs the code of docs/guides/observability.md.
func TestSetUp(t *testing.T) {
	store, mux, response := memstore.New(nil), http.NewServeMux(), httptest.NewRecorder()
	run := func() error {
		exporter, err := prometheus.New()
		if err != nil {
			return err
		}
		observer := rheootel.New(&rheootel.Options{
			MeterProvider: metric.NewMeterProvider(metric.WithReader(exporter), metric.WithCardinalityLimit(100_000)),
		})
		client := rheo.New(store, &rheo.Options{Observer: observer})

		orders, err := client.EnsureStream(t.Context(), "orders", nil)
		must(t, err)
		_, err = orders.EnsureGroup(t.Context(), "billing", nil)
		must(t, err)

		gauges, err := observer.RegisterGauges(client, &rheootel.GaugeOptions{AllGroups: true})
		if err != nil {
			return err
		}
		defer gauges.Unregister() //nolint:errcheck // the program ends

		mux.Handle("GET /metrics", promhttp.Handler())

		_, err = orders.Append(t.Context(), rheo.Event{})
		mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
		return err
	}
	must(t, run())
	if !regexp.MustCompile(`(?m)^rheo_group_unfinished\{.*"billing".*\} 1$`).Match(response.Body.Bytes()) {
		t.Errorf("the metrics lack the unfinished event:\n%s", response.Body)
	}
}
