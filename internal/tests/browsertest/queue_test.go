package browsertest

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// export is the arguments of a job, which also say how the job behaves.
type export struct {
	Customer int    `json:"customer"`
	Email    string `json:"email,omitempty"`
	// Errors are returned by the first attempts, one each.
	Errors []string `json:"errors,omitempty"`
	// Ends is "rejected", "never" (until it is cancelled), or "" for a success.
	Ends string `json:"ends,omitempty"`
}

var exportType = rheo.NewType[export]("export")

func newExport(tenant string, args export) rheo.Event {
	e := exportType.New(fmt.Sprint("customer-", args.Customer), args)
	e.Metadata = map[string]string{"tenant": tenant}
	return e
}

// queue is the stream "exports" with its job table.
type queue struct {
	*testing.T
	db     *sql.DB
	client *rheo.Client
	table  *jobs.Table[*sql.Tx]

	mu      sync.Mutex
	runs    map[string]int    // attempts by key
	results map[string]string // by key
}

var silent = slog.New(slog.DiscardHandler)

func onSQLStores(t *testing.T, test func(q *queue)) {
	t.Helper()
	for _, database := range tier.Size([]string{"sqlite"}, []string{"sqlite", "postgres"}) { // the pages' code is the same
		t.Run(database, func(t *testing.T) {
			t.Parallel()
			test(openQueue(t, database))
		})
	}
}

func openQueue(t *testing.T, database string) *queue {
	t.Helper()
	q := &queue{T: t, runs: make(map[string]int), results: make(map[string]string)}
	var store interface {
		rheo.Store
		EnsureSchema(ctx context.Context) error
		Close() error
	}
	var err error
	if database == "postgres" {
		q.db, err = sql.Open("pgx", testservers.Postgres(t).Database(t))
		must(t, err)
		store = pgstore.NewSQL(q.db, &pgstore.Options{Logger: silent})
	} else {
		const settings = "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"
		q.db, err = sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+settings)
		must(t, err)
		store = sqlitestore.New(q.db, &sqlitestore.Options{Logger: silent})
	}
	t.Cleanup(func() { must(t, errors.Join(store.Close(), q.db.Close())) })
	must(t, store.EnsureSchema(t.Context()))
	q.client = rheo.New(store, &rheo.Options{Logger: silent, ProcessName: "worker-6c9f7d4b8-x2x4k"})
	q.table = q.openTable("exports")
	return q
}

func (q *queue) openTable(name string) *jobs.Table[*sql.Tx] {
	q.Helper()
	stream, err := q.client.EnsureStream(q.Context(), name, nil)
	must(q.T, err)
	group, err := stream.EnsureGroup(q.Context(), "workers", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
	must(q.T, err)
	table, err := jobs.New(q.Context(), group, rheo.NewTransactor(q.db, q.db.BeginTx, nil), nil)
	must(q.T, err)
	return table
}

// startWorkers runs the jobs until the test ends or calls stop.
func (q *queue) startWorkers() (stop func()) {
	ctx, cancel := context.WithCancel(q.Context())
	var running sync.WaitGroup
	running.Go(func() {
		handler := rheo.Route(jobs.Handle(q.table, exportType, q.runExport, rheo.Policy{}))
		if err := q.table.Run(ctx, handler, &rheo.ConsumerOptions{IgnoreOutages: true}); err != nil {
			q.Error(err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	q.Cleanup(stop)
	return stop
}

func (q *queue) runExport(ctx context.Context, d *rheo.Delivery, args export) error {
	q.mu.Lock()
	before := q.runs[d.Key]
	q.runs[d.Key]++
	result, hasResult := q.results[d.Key]
	q.mu.Unlock()
	switch {
	case before < len(args.Errors):
		return errors.New(args.Errors[before])
	case args.Ends == "rejected":
		return rheo.Reject(errors.New("the account is closed"))
	case args.Ends == "never":
		select {
		case <-ctx.Done():
		case <-q.Context().Done():
		}
		return errors.New("interrupted")
	case !hasResult:
		result = "s3://exports/" + d.Key + ".csv"
	}
	jobs.SetResult(ctx, result)
	return nil
}

func (q *queue) setResult(key, result string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.results[key] = result
}

func (q *queue) countRuns(key string) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.runs[key]
}

func (q *queue) insert(e rheo.Event, delay time.Duration) (id string) {
	q.Helper()
	id, _, err := q.table.Insert(q.Context(), e, delay)
	must(q.T, err)
	return id
}

// awaitStatus waits until all of the jobs have the status.
func (q *queue) awaitStatus(status jobs.Status, ids ...string) {
	q.Helper()
	for _, id := range ids {
		await.Within(q.T, patience, fmt.Sprintf("the job %q to be %s", id, status), func() bool {
			job, err := q.table.Get(q.Context(), id)
			return err == nil && job.Status == status
		})
	}
}

func (q *queue) awaitIdle() {
	q.Helper()
	await.Within(q.T, patience, "the end of all events", func() bool {
		info, err := q.table.Stream().Group("workers").Info(q.Context())
		return err == nil && info.Unfinished == 0
	})
}

// finish runs the jobs until they have succeeded, and leaves no worker running.
func (q *queue) finish(events ...rheo.Event) (ids []string) {
	q.Helper()
	for _, e := range events {
		ids = append(ids, q.insert(e, 0))
	}
	stop := q.startWorkers()
	q.awaitStatus(jobs.Succeeded, ids...)
	q.awaitIdle()
	stop()
	return ids
}

func (q *queue) expectStatus(want jobs.Status, ids ...string) {
	q.Helper()
	for _, id := range ids {
		job, err := q.table.Get(q.Context(), id)
		if err != nil || job.Status != want {
			q.Errorf("the job %q is %s, want %s (error: %v)", id, job.Status, want, err)
		}
	}
}

// multiply copies a job's row, and makes each copy due a microsecond later. from and to number the copies.
func (q *queue) multiply(id string, from, to int) {
	q.Helper()
	const listColumns = "SELECT string_agg(quote_ident(column_name), ', ') FROM information_schema.columns " +
		"WHERE table_name = 'rheo_jobs' AND column_name NOT IN ('id', 'run_at', 'updated_at') AND is_generated = 'NEVER' AND is_identity = 'NO'"
	var same string
	must(q.T, q.db.QueryRowContext(q.Context(), listColumns).Scan(&same))
	_, err := q.db.ExecContext(q.Context(), fmt.Sprintf("INSERT INTO rheo_jobs (id, run_at, updated_at, %[1]s) SELECT id || i, run_at + i, updated_at + i, %[1]s "+
		"FROM rheo_jobs, generate_series(%[2]d, %[3]d) i WHERE id = $1", same, from, to), id)
	must(q.T, err)
	_, err = q.db.ExecContext(q.Context(), "ANALYZE rheo_jobs")
	must(q.T, err)
}

// site is one instance of the dashboard, and a visitor without a browser.
type site struct {
	*testing.T
	url string

	mu    sync.Mutex
	audit bytes.Buffer
}

func asNadia(*http.Request) string { return "nadia" }

// startSite starts a new instance, whose snapshot of the streams and groups is therefore up to date.
func startSite(t *testing.T, client *rheo.Client, options dashboard.Options) *site {
	t.Helper()
	s := &site{T: t}
	options.Name = "shop, production"
	options.Logger = slog.New(slog.NewTextHandler(s, nil))
	pages := dashboard.New(client, &options)
	mux := http.NewServeMux()
	mux.Handle("/admin/rheo/", pages)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	t.Cleanup(pages.Close)
	s.url = server.URL + "/admin/rheo/"
	return s
}

func (q *queue) startSite() *site {
	q.Helper()
	return startSite(q.T, q.client, dashboard.Options{User: asNadia})
}

// Write receives the audit log.
func (s *site) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.audit.Write(line)
}

func (s *site) readAudit() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.audit.String()
}

// response is a page after any redirects.
type response struct {
	*site
	path   string
	status int
	header http.Header
	body   string
}

func (s *site) send(method, path string, form url.Values, header http.Header) *response {
	s.Helper()
	request, err := http.NewRequestWithContext(s.Context(), method, s.url+path, strings.NewReader(form.Encode()))
	must(s.T, err)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for name := range header {
		request.Header.Set(name, header.Get(name))
	}
	answer, err := http.DefaultClient.Do(request)
	must(s.T, err)
	body, err := io.ReadAll(answer.Body)
	must(s.T, errors.Join(err, answer.Body.Close()))
	return &response{site: s, path: path, status: answer.StatusCode, header: answer.Header, body: string(body)}
}

func (s *site) get(path string) *response {
	s.Helper()
	return s.send(http.MethodGet, path, nil, nil)
}

func jobPath(id string) string { return "job?id=" + url.QueryEscape(id) }

var (
	tags        = regexp.MustCompile(`<[^>]*>`)
	jobLinks    = regexp.MustCompile(`<a href="job\?id=([^"]*)"`)
	postForm    = regexp.MustCompile(`<form method="post" action="([^"]*)"`)
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
)

func (r *response) text() string { return html.UnescapeString(tags.ReplaceAllString(r.body, "")) }

// shows expects the status and the texts.
func (r *response) shows(status int, texts ...string) *response {
	r.Helper()
	if r.status != status {
		r.Errorf("%s: status %d, want %d: %.2000s", r.path, r.status, status, r.text())
	}
	for _, text := range texts {
		if !strings.Contains(r.text(), text) {
			r.Errorf("%s lacks %q: %.3000s", r.path, text, r.text())
		}
	}
	return r
}

// hides expects that the texts appear nowhere in the response, not even in an attribute.
func (r *response) hides(texts ...string) *response {
	r.Helper()
	for _, text := range texts {
		if strings.Contains(html.UnescapeString(r.body), text) {
			r.Errorf("%s has %q: %.3000s", r.path, text, r.text())
		}
	}
	return r
}

// follow opens the first link whose text starts with label.
func (r *response) follow(label string) *response {
	r.Helper()
	link := regexp.MustCompile(`<a [^>]*href="([^"]*)"[^>]*>` + regexp.QuoteMeta(label)).FindStringSubmatch(r.body)
	if link == nil {
		r.Fatalf("%s has no link %q: %.3000s", r.path, label, r.text())
	}
	return r.get(html.UnescapeString(link[1]))
}

// listJobs returns the IDs of the jobs that the page links to.
func (r *response) listJobs() (ids []string) {
	r.Helper()
	for _, link := range jobLinks.FindAllStringSubmatch(r.body, -1) {
		id, err := url.QueryUnescape(html.UnescapeString(link[1]))
		must(r.T, err)
		ids = append(ids, id)
	}
	return ids
}

func (r *response) readForm() (action string, fields url.Values) {
	r.Helper()
	form := postForm.FindStringSubmatch(r.body)
	if form == nil {
		r.Fatalf("%s has no form: %.3000s", r.path, r.text())
	}
	fields = make(url.Values)
	for _, field := range hiddenField.FindAllStringSubmatch(r.body, -1) {
		fields.Set(field[1], html.UnescapeString(field[2]))
	}
	return html.UnescapeString(form[1]), fields
}

// confirm submits the page's form to an instance of the dashboard.
func (s *site) confirm(page *response) *response {
	s.Helper()
	action, fields := page.readForm()
	return s.send(http.MethodPost, action, fields, nil)
}
