package prometheustest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// stallingStore never lists the pending events of groups whose names start with "hanging".
type stallingStore struct{ *memstore.Store }

func (s stallingStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	if strings.HasPrefix(r.Group, "hanging") {
		<-ctx.Done()
		return nil, fmt.Errorf("%w: %w", rheo.ErrUnavailable, ctx.Err())
	}
	return s.Store.Pending(ctx, r)
}

// stageSlowGroups creates three slow groups, followed by a quick one. Each has one failed event.
func stageSlowGroups(t *testing.T, options *rheo.Options) *rheo.Client {
	t.Helper()
	c := rheo.New(stallingStore{memstore.New(nil)}, options)
	stream, err := c.EnsureStream(t.Context(), "orders", nil)
	must(t, err)
	_, err = stream.Append(t.Context(), rheo.Event{})
	must(t, err)
	for _, name := range []string{"hanging-1", "hanging-2", "hanging-3", "quick"} {
		group, err := stream.EnsureGroup(t.Context(), name, &rheo.GroupConfig{MinRetryDelay: time.Hour})
		must(t, err)
		fail := func(context.Context, *rheo.Delivery) error { return fmt.Errorf("error of %s", name) }
		done := make(chan error)
		go func() { done <- rheo.NewConsumer(group, fail, nil).Run(t.Context()) }()
		t.Cleanup(func() { must(t, <-done) })
	}
	time.Sleep(20 * time.Second)
	return c
}

func expectPage(t *testing.T, handler http.Handler, path string, parts ...string) {
	t.Helper()
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "http://localhost/"+path, http.NoBody))
	for _, part := range parts {
		if response.Code != http.StatusOK || !strings.Contains(response.Body.String(), part) {
			t.Fatalf("status %d, want %q in\n%s", response.Code, part, response.Body)
		}
	}
}

func TestScrapeSurvivesSlowGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		registry := client.NewRegistry()
		exporter, err := prometheus.New(prometheus.WithRegisterer(registry), prometheus.WithoutScopeInfo())
		must(t, err)
		observer := rheootel.New(&rheootel.Options{MeterProvider: metric.NewMeterProvider(metric.WithReader(exporter))})
		c := stageSlowGroups(t, &rheo.Options{Observer: observer})
		_, err = observer.RegisterGauges(c, &rheootel.GaugeOptions{AllGroups: true})
		must(t, err)
		metrics := promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
		expectPage(t, metrics, "",
			`rheo_group_unfinished{rheo_group="hanging-1",rheo_stream="orders"} 1`,
			`rheo_cause="incomplete",rheo_group="hanging-1",rheo_severity="warning"`,
			`rheo_cause="retrying",rheo_group="quick"`,
			`rheo_operation="store.pending",rheo_reason="canceled"`,
			`rheo_store_failures_total{rheo_reason="unavailable"} 0`)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = rheo.Collect(c.Stream("orders").Group("hanging-1").Pending(ctx))
		expectPage(t, metrics, "", `rheo_store_failures_total{rheo_reason="unavailable"} 1`)
	})
}

func TestPagesSurviveSlowGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		board := dashboard.New(stageSlowGroups(t, nil), &dashboard.Options{Hosts: []string{"localhost"}})
		defer board.Close()
		expectPage(t, board, "", "Some details of 3 groups", "could not be checked", "error of quick")
		expectPage(t, board, "group?stream=orders&group=hanging-1", "health is unknown", "1 event is unfinished", "only shows their counts")
	})
}

// uncountableStore hangs on every count that includes the group "hanging", once isSlow is set.
type uncountableStore struct {
	*memstore.Store
	isSlow atomic.Bool
}

func (s *uncountableStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	if s.isSlow.Load() && (len(names) == 0 || slices.Contains(names, "hanging")) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Store.Groups(ctx, stream, names...)
}

func TestScrapeSurvivesSlowCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &uncountableStore{Store: memstore.New(nil)}
		stream, err := rheo.New(s, nil).EnsureStream(t.Context(), "orders", nil)
		must(t, err)
		for _, name := range []string{"hanging", "quick"} {
			_, err := stream.EnsureGroup(t.Context(), name, nil)
			must(t, err)
		}
		m := newMonitor(t, s)
		m.scrape(t)
		s.isSlow.Store(true)
		m.scrape(t)
		for group, want := range map[string]int{"hanging": 1, "quick": 2} {
			series := fmt.Sprintf(`rheo_group_unfinished{rheo_group=%q,rheo_stream="orders"}`, group)
			if got := len(m.series[series]); got != want {
				t.Errorf("%d scrapes have %s, want %d", got, series, want)
			}
		}
	})
}
