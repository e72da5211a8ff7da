package rheohttp_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestReadiness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		client := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
		orders, err := client.EnsureStream(ctx, "orders", nil)
		if err != nil {
			t.Fatal(err)
		}
		create := func(group string) {
			if _, err := orders.EnsureGroup(ctx, group, nil); err != nil {
				t.Fatal(err)
			}
		}
		start := func(group string) {
			consumer := rheo.NewConsumer(orders.Group(group), func(context.Context, *rheo.Delivery) error { return nil }, nil)
			running.Go(func() { _ = consumer.Run(ctx) })
		}
		probe := func(status int, text string) {
			t.Helper()
			time.Sleep(5 * time.Minute)
			response := httptest.NewRecorder()
			rheohttp.NewReadinessHandler(client).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", http.NoBody))
			if response.Code != status || !strings.Contains(response.Body.String(), text) {
				t.Errorf("got %d %q, want %d %q", response.Code, response.Body, status, text)
			}
		}

		probe(http.StatusServiceUnavailable, "no consumer")
		create("billing")
		start("billing")
		probe(http.StatusOK, "")
		start("mail")
		probe(http.StatusServiceUnavailable, "mail")
		create("mail")
		start("mail")
		probe(http.StatusOK, "")
		if err := orders.Group("mail").Delete(ctx); err != nil {
			t.Fatal(err)
		}
		probe(http.StatusOK, "")
		stop()
		probe(http.StatusServiceUnavailable, "no consumer")
	})
}
