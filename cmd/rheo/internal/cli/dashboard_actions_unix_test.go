//go:build unix

package cli

import (
	"html"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/actioncases"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestDashboardActsOnceOnWhatItCounted(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	urls := maps.Clone(newStores)
	urls["memory"] = nil
	urls["mysql"] = func(t *testing.T) string {
		t.Helper()
		server := testservers.MySQL(t)
		return "mysql://root@/" + server.CreateDatabase(t) + "?socket=" + server.Socket()
	}
	urls["mongodb"] = func(t *testing.T) string {
		t.Helper()
		shell, _ := newMongo(t)
		return shell.store
	}
	for kind, newURL := range urls {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if kind == "mysql" || kind == "mongodb" { // they have the same delivery rules as SQLite
				tier.Long(t)
			}
			var store rheo.Store = memstore.New(nil)
			if newURL != nil {
				store = connectMigrated(t, newURL(t))
			}
			for _, c := range actioncases.All {
				t.Run(c.Name, func(t *testing.T) {
					playAction(t, rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}), &c)
				})
			}
		})
	}
}

func connectMigrated(t *testing.T, address string) rheo.Store {
	t.Helper()
	migrateStore(t, address)
	conn, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(t.Context(), address, using)
	must(t, err)
	t.Cleanup(func() { must(t, conn.close()) })
	return conn.store
}

func playAction(t *testing.T, client *rheo.Client, c *actioncases.Case) {
	t.Helper()
	f := actioncases.NewFixture(t, client)
	defer func() { must(t, client.Stream("orders").Delete(t.Context())) }()
	c.Prepare(f)
	_, page := visitDashboard(t, client, http.MethodGet, c.Page, "")
	contains(t, page, ">"+c.Button+"</button>")
	action, form := readPostForm(t, page, "")
	c.Change(f)
	_, page = visitDashboard(t, client, http.MethodPost, action, form)
	contains(t, page, c.Message)
	if got := f.Describe(); got != c.Want {
		t.Fatalf("after the click: got %q, want %q", got, c.Want)
	}
	c.Undo(f)
	before := f.Describe()
	_, page = visitDashboard(t, client, http.MethodPost, action, form)
	contains(t, page, "already been sent")
	if got := f.Describe(); got != before {
		t.Errorf("after the second click: got %q, want %q", got, before)
	}
}

// visitDashboard returns the page that a request ends at. Each request gets a new dashboard, so that no test waits for a
// cache to expire.
func visitDashboard(t *testing.T, client *rheo.Client, method, path, form string) (status int, page string) {
	t.Helper()
	d := dashboard.New(client, &dashboard.Options{User: func(*http.Request) string { return "nadia" }, Logger: slog.New(slog.DiscardHandler)})
	defer d.Close()
	r := httptest.NewRequestWithContext(t.Context(), method, "http://localhost/"+path, strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	if w.Code == http.StatusSeeOther {
		return visitDashboard(t, client, http.MethodGet, w.Header().Get("Location"), "")
	}
	return w.Code, w.Body.String()
}

// readPostForm returns the address of a page's first POST form, and its hidden fields together with the typed ones.
func readPostForm(t *testing.T, page, typed string) (action, form string) {
	t.Helper()
	found := regexp.MustCompile(`(?s)method="post" action="([^"]*)"(.*?)</form>`).FindStringSubmatch(page)
	if found == nil {
		t.Fatalf("the page has no form:\n%s", page)
	}
	fields, err := url.ParseQuery(typed)
	must(t, err)
	for _, field := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(found[2], -1) {
		fields.Add(field[1], html.UnescapeString(field[2]))
	}
	return html.UnescapeString(found[1]), fields.Encode()
}
