package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/internal/demotest"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func TestServiceOnSQLite(t *testing.T) {
	t.Parallel()
	useService(t, "sqlite:"+filepath.Join(t.TempDir(), "clinic.db"))
}

func TestServiceOnPostgres(t *testing.T) {
	t.Parallel()
	useService(t, testservers.Postgres(t).Database(t))
}

func TestServiceOnMySQL(t *testing.T) {
	t.Parallel()
	server := testservers.MySQL(t)
	useService(t, server.URL(server.CreateDatabase(t)))
}

func useService(t *testing.T, url string) {
	t.Helper()
	out, stop := demotest.Start(t, run, "--database", url, "--listen", "127.0.0.1:0")
	defer stop()
	out.Await(t, "listening on", 1)
	base := strings.TrimSpace(strings.TrimPrefix(out.String(), "listening on"))
	expect := func(method, path, body string, status int, part string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, base+path, strings.NewReader(body))
		must(t, err)
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		must(t, err)
		if response.StatusCode != status || !strings.Contains(string(text), part) {
			t.Fatalf("%s %s returned %d, want %d with %q:\n%s", method, path, response.StatusCode, status, part, text)
		}
	}
	in := func(d time.Duration) string {
		return fmt.Sprintf(`{"patient": "alice", "at": %q}`, time.Now().Add(d).Format(time.RFC3339))
	}

	expect("POST", "/appointments", in(7*day), http.StatusOK, `"id":1`)
	expect("POST", "/appointments", in(7*day), http.StatusOK, `"id":2`)
	expect("POST", "/appointments", in(-day), http.StatusBadRequest, "send JSON")
	expect("DELETE", "/appointments/x", "", http.StatusNotFound, "no such")
	expect("DELETE", "/appointments/2", "", http.StatusOK, `"id":2`)
	expect("PATCH", "/appointments/1", in(time.Hour), http.StatusOK, `"id":1`)
	out.Await(t, "confirmation for alice", 3)
	out.Await(t, "reminder for alice", 1)
	expectOneInvoice(t, url)

	expect("GET", "/ready", "", http.StatusOK, "")
	expect("GET", "/metrics", "", http.StatusOK, `"billing"`)
	expect("GET", "/rheo/", "", http.StatusOK, "reminders")
}

func expectOneInvoice(t *testing.T, url string) {
	t.Helper()
	db, err := openDatabase(url)
	must(t, err)
	defer db.pool.Close()
	store := db.newStore()
	defer store.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	must(t, rheo.New(store, nil).Stream("appointments").Group("billing").WaitFor(ctx, rheo.End))
	var invoices []Invoice
	must(t, db.orm.Find(&invoices).Error)
	if len(invoices) != 1 || invoices[0].AppointmentID != 1 {
		t.Errorf("the invoices are %v, want one for the first appointment", invoices)
	}
}
