package costtest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/rheootel"
	"github.com/rheo-go/rheo/store"
)

// buildProgram returns the path of the command line tool.
func buildProgram(t *testing.T) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "rheo")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, ".")
	build.Dir = "../../../cmd/rheo"
	if os.Getenv("GOWORK") == "off" { // otherwise keep the workspace, whose dependencies are already compiled
		build.Env = append(os.Environ(), "GOWORK=")
	}
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build the command line tool: %v\n%s", err, output)
	}
	return program
}

// runCommand replaces the words SINCE and BEFORE by the times of a few orders. It does nothing if the tool cannot reach the store.
func (s *shop) runCommand(ctx context.Context, line string) error {
	if s.url == "" {
		return nil
	}
	middle := s.middle()
	times := strings.NewReplacer("SINCE", middle.Since.Format(time.RFC3339), "BEFORE", middle.Before.Format(time.RFC3339))
	words := append([]string{"--store", s.url}, strings.Fields(times.Replace(line))...)
	output, err := exec.CommandContext(ctx, s.program, words...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, output)
	}
	return nil
}

func commands() []call {
	command := func(name, arguments string) call {
		return simple("rheo "+name, func(ctx context.Context, s *shop) error { return s.runCommand(ctx, name+" "+arguments) })
	}
	repair := func(name, flags string, how store.Settlement) call {
		return withFailed("rheo "+name+" --id", how, func(ctx context.Context, s *shop, e rheo.Event) error {
			return s.runCommand(ctx, name+" orders billing --id "+e.ID+" "+flags)
		})
	}
	return []call{
		command("lag", ""),
		command("stream list", ""),
		command("stream info", "orders"),
		command("group list", "orders"),
		command("group info", "orders billing"),
		command("pending", "orders billing"),
		command("dead-letters", "orders billing"),
		command("scheduled", "orders --limit 5"),
		command("query", "orders --since SINCE --before BEFORE"),
		command("tail", "orders --start SINCE --limit 1"),
		command("export", "orders - --plain --since SINCE --before BEFORE"),
		command("retry-now", "orders billing"),
		command("group pause", "orders billing"),
		command("group resume", "orders billing"),
		command("migrate", ""),
		{"rheo wait", func(ctx context.Context, s *shop, measure func(func() error)) {
			check(s.t, s.billing.Seek(ctx, rheo.End))
			measure(func() error { return s.runCommand(ctx, "wait orders billing") })
		}},
		{"rheo replay", func(ctx context.Context, s *shop, measure func(func() error)) {
			group := s.orders.Group("group-2")
			check(s.t, group.Seek(ctx, rheo.End))
			measure(func() error { return s.runCommand(ctx, "replay orders group-2 --since SINCE --before BEFORE") })
			check(s.t, group.Seek(ctx, rheo.Beginning))
		}},
		repair("give-up", "--confirm", retry),
		repair("redrive", "", reject),
		simple("rheo doctor", func(ctx context.Context, s *shop) error {
			err := s.runCommand(ctx, "doctor")
			var exit *exec.ExitError
			if errors.As(err, &exit) && strings.Contains(err.Error(), "billing") { // it has found the dead letters, or the settings of a test server
				return nil
			}
			return err
		}),
	}
}

// loadPage uses a new dashboard, which remembers nothing. So the cost of each page includes the progress of all groups.
func (s *shop) loadPage(ctx context.Context, address string) error {
	board := dashboard.New(s.client, &dashboard.Options{Hosts: []string{"localhost"}})
	defer board.Close()
	response := httptest.NewRecorder()
	board.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/"+address, http.NoBody))
	if response.Code != http.StatusOK {
		return fmt.Errorf("status %d: %s", response.Code, response.Body)
	}
	return nil
}

func pages() []call {
	page := func(name, address string) call {
		return simple(name, func(ctx context.Context, s *shop) error {
			middle := s.middle()
			times := url.Values{"since": {middle.Since.Format(time.RFC3339)}, "before": {middle.Before.Format(time.RFC3339)}}
			return s.loadPage(ctx, strings.Replace(address, "TIMES", times.Encode(), 1))
		})
	}
	letterPage := func(name, address string) call {
		return withFailed(name, reject, func(ctx context.Context, s *shop, e rheo.Event) error {
			return s.loadPage(ctx, fmt.Sprintf("%s&event=%d-%d", address, e.Partition, e.Sequence))
		})
	}
	return []call{
		page("the overview page", ""),
		page("a stream's page", "stream?stream=orders"),
		page("a time range on a stream's page", "stream?stream=orders&TIMES"),
		page("an event's page", "stream?stream=orders&event=0-7"),
		page("a group's page", "group?stream=orders&group=billing"),
		page("the dead-letter page", "dead-letters"),
		page("a group's dead-letter page", "letters?stream=orders&group=billing"),
		page("the schedule page", "scheduled?stream=orders"),
		page("the replay page", "replay?stream=orders&group=billing&TIMES"),
		letterPage("the confirmation page", "confirm?action=redrive&stream=orders&group=billing"),
		letterPage("the trial page", "try?stream=orders&group=billing"),
		page("the search page", "find?q=order-7"),
	}
}

func scrape(ctx context.Context, s *shop, measure func(func() error)) {
	reader := metric.NewManualReader()
	provider := metric.NewMeterProvider(metric.WithReader(reader))
	observer := rheootel.New(&rheootel.Options{MeterProvider: provider})
	_, err := observer.RegisterGauges(s.client, &rheootel.GaugeOptions{Groups: s.listBilling(), Timeout: time.Minute})
	check(s.t, err)
	measure(func() error { return reader.Collect(ctx, new(metricdata.ResourceMetrics)) })
	check(s.t, provider.Shutdown(ctx))
}
