package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestMain(m *testing.M) {
	databaseURL = func(t *testing.T) string {
		t.Helper()
		return testservers.Postgres(t).Database(t)
	}
	goleak.VerifyTestMain(testservers.Main(m))
}

// startService runs the service until the test ends, and returns its HTTP handler.
func startService(t *testing.T, url string) http.Handler {
	t.Helper()
	starting, started := context.WithCancel(t.Context())
	server := &http.Server{Addr: "127.0.0.1:0", BaseContext: func(net.Listener) context.Context {
		started()
		return t.Context()
	}}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		defer started()
		if err := run(t.Context(), url, server); err != nil {
			t.Error(err)
		}
	})
	<-starting.Done()
	if t.Failed() {
		t.FailNow()
	}
	return server.Handler
}

func TestOrdersAreTakenWhileBillingIsBlocked(t *testing.T) {
	const count = 30
	ctx := t.Context()
	url := databaseURL(t)
	service := startService(t, url)
	pool, err := openPool(ctx, url, 4)
	must(t, err)
	defer pool.Close()
	blocker, err := pool.Begin(ctx)
	must(t, err)
	defer func() { _ = blocker.Rollback(ctx) }()
	_, err = blocker.Exec(ctx, "LOCK TABLE invoices")
	must(t, err)

	for i := range count {
		body := fmt.Sprintf(`{"id": "o-%[1]d", "customer": "c-%[1]d", "total": 1}`, i)
		response := httptest.NewRecorder()
		service.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodPost, "/orders", strings.NewReader(body)))
		if response.Code != http.StatusOK {
			t.Fatalf("order %d: status %d", i, response.Code)
		}
	}

	must(t, blocker.Commit(ctx))
	store := pgstore.New(pool, &pgstore.Options{Prefix: "events.rheo_"})
	defer store.Close()
	must(t, rheo.New(store, nil).Stream("orders").Group("billing").WaitFor(ctx, rheo.End))
	var due int
	must(t, pool.QueryRow(ctx, "SELECT sum(due) FROM invoices").Scan(&due))
	if due != count {
		t.Errorf("%d is due, want %d", due, count)
	}
}
