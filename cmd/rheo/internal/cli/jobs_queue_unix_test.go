//go:build unix

package cli

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// testQueue is an application with a queue, whose group is called workers, together with an operator's shell.
type testQueue struct {
	*shellOf
	db      *sql.DB
	backend rheo.Store
	stream  *rheo.Stream
	table   *jobs.Table[*sql.Tx]
}

// exportArgs tells the handler what to do.
type exportArgs struct {
	Failures int    `json:"failures,omitempty"` // the number of attempts that fail
	Reject   string `json:"reject,omitempty"`   // the error that fails the job for good
	Result   []byte `json:"result,omitempty"`
	Email    string `json:"email,omitempty"`
}

var exportJob = rheo.NewType[exportArgs]("export")

func runExport(ctx context.Context, d *rheo.Delivery, args exportArgs) error {
	if args.Reject != "" {
		return rheo.Reject(errors.New(args.Reject))
	}
	if d.Attempt <= args.Failures {
		return fmt.Errorf("trouble number %d", d.Attempt)
	}
	jobs.SetResult(ctx, string(args.Result))
	return nil
}

// onAnySQL runs a test that doesn't depend on the job table's SQL. It uses the servers only in the long tier.
func onAnySQL(t *testing.T, test func(s *shellOf)) {
	t.Helper()
	if tier.IsLong() {
		onEachSQL(t, test)
		return
	}
	test(newSQLite(t))
}

// onEachSQL runs a test with a new store of each kind that can have jobs.
func onEachSQL(t *testing.T, test func(s *shellOf)) {
	t.Helper()
	for _, kind := range []string{"sqlite", "postgres", "mysql"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			if kind != "mysql" {
				test(&shellOf{t: t, store: newStores[kind](t)})
				return
			}
			tier.Ordinary(t)
			server := testservers.MySQL(t)
			s := &shellOf{t: t, store: "mysql://root@/" + server.CreateDatabase(t) + "?socket=" + server.Socket()}
			s.ok("migrate")
			test(s)
		})
	}
}

// openDatabase connects as the application would, and returns the database's name in package jobs.
func (s *shellOf) openDatabase() (db *sql.DB, database string) {
	s.t.Helper()
	kind, r, err := (&app{stores: storeKinds, stderr: io.Discard}).findStoreKind(s.store, using)
	must(s.t, err)
	switch kind.jobDatabase {
	case "sqlite":
		db, err = sql.Open("sqlite", "file:"+r.location+"?_txlock=immediate&_pragma=busy_timeout(20000)")
	case "postgres":
		db, err = sql.Open("pgx", s.store)
	default:
		db, _, err = openMySQLPool(r)
	}
	must(s.t, err)
	s.t.Cleanup(func() { db.Close() })
	return db, kind.jobDatabase
}

func (s *shellOf) openQueue(stream string) *testQueue {
	s.t.Helper()
	return s.openQueueOf(stream, "workers")
}

func (s *shellOf) openQueueOf(stream, group string) *testQueue {
	s.t.Helper()
	ctx := s.t.Context()
	s.ok("stream", "create", "--", stream)
	conn, err := (&app{stores: storeKinds, stderr: io.Discard}).connect(ctx, s.store, using)
	must(s.t, err)
	s.t.Cleanup(func() { must(s.t, conn.close()) })
	q := &testQueue{shellOf: s, backend: conn.store}
	q.db, _ = s.openDatabase()
	q.stream = rheo.New(conn.store, &rheo.Options{ProcessName: "worker-1", Logger: slog.New(slog.DiscardHandler)}).Stream(stream)
	workers, err := q.stream.EnsureGroup(ctx, group, nil)
	must(s.t, err)
	q.table, err = jobs.New(ctx, workers, rheo.NewTransactor(q.db, q.db.BeginTx, nil), nil)
	must(s.t, err)
	return q
}

func (q *testQueue) insert(key string, args exportArgs) (id string) {
	q.t.Helper()
	return q.insertEvent(exportJob.New(key, args), 0)
}

func (q *testQueue) insertEvent(event rheo.Event, delay time.Duration) (id string) {
	q.t.Helper()
	id, _, err := q.table.Insert(q.t.Context(), event, delay)
	must(q.t, err)
	return id
}

// appendJob adds a job that has no row until it is delivered.
func (q *testQueue) appendJob(eventID, key string) (id string) {
	q.t.Helper()
	event := exportJob.New(key, exportArgs{})
	event.ID = eventID
	_, err := q.stream.Append(q.t.Context(), event)
	must(q.t, err)
	return q.stream.Name() + "/" + eventID
}

// work runs jobs until the group has finished all events, and returns the keys of the handler's calls, sorted.
func (q *testQueue) work() (keys []string) {
	q.t.Helper()
	calls := make(chan string, 1000)
	record := func(ctx context.Context, d *rheo.Delivery, args exportArgs) error {
		calls <- d.Key
		return runExport(ctx, d, args)
	}
	quickly := rheo.Policy{RetryDelay: func(int, error) time.Duration { return time.Millisecond }}
	consumer := q.table.NewConsumer(rheo.Route(jobs.Handle(q.table, exportJob, record, quickly)), nil)
	ctx, stop := context.WithCancel(q.t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- consumer.Run(ctx) }()
	waited := q.run("wait", "--timeout", "2m", "--", q.stream.Name(), "workers")
	stop()
	must(q.t, <-done)
	if waited.code != exitDone {
		q.t.Fatalf("rheo wait: %+v", waited)
	}
	close(calls)
	for key := range calls {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}

func (q *testQueue) expectRuns(keys ...string) {
	q.t.Helper()
	if got := q.work(); !slices.Equal(got, keys) {
		q.t.Errorf("the handler ran for %q, want %q", got, keys)
	}
}

func (s *shellOf) readJob(id string) (job jobLine) {
	s.t.Helper()
	s.json(&job, "jobs", "show", id)
	return job
}

func (s *shellOf) expectStatus(want jobs.Status, ids ...string) {
	s.t.Helper()
	for _, id := range ids {
		if got := s.readJob(id).Status; got != want {
			s.t.Errorf("the job %s is %s, want %s", id, got, want)
		}
	}
}

// expectJobs checks what rheo jobs lists, and in which order.
func (s *shellOf) expectJobs(args []string, want ...string) {
	s.t.Helper()
	var got []string
	for line := range strings.Lines(s.ok(append([]string{"jobs", "--json"}, args...)...)) {
		var job jobLine
		must(s.t, json.Unmarshal([]byte(line), &job))
		got = append(got, job.ID)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("rheo jobs %q lists %q, want %q", args, got, want)
	}
}

// suggestedCommand matches a command that an output suggests, including its continuation lines.
var suggestedCommand = regexp.MustCompile(`(?m)(?:^ +|: )(rheo --store(?:.*\\\n)*.*)$`)

// follow runs the only command that output suggests, after bash has split it into words, and answers yes.
func (s *shellOf) follow(output string) result {
	s.t.Helper()
	found := suggestedCommand.FindAllStringSubmatch(output, -1)
	if len(found) != 1 {
		s.t.Fatalf("want one suggested command in:\n%s", output)
	}
	words, err := exec.CommandContext(s.t.Context(), "bash", "-c", `rheo() { printf '%s\0' "$@"; }; `+found[0][1]).Output()
	must(s.t, err)
	r := s.answer("y\n", strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00")...)
	if r.code != exitDone {
		s.t.Fatalf("%s: %+v", found[0][1], r)
	}
	return r
}

func lacks(t *testing.T, text string, unwanted ...string) {
	t.Helper()
	for _, u := range unwanted {
		if strings.Contains(text, u) {
			t.Errorf("has %q:\n%s", u, text)
		}
	}
}
