package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/rheotest"
)

var exportV2 = rheo.NewType("export.v2", rheo.Upgrade(Export, func(args string) ([]string, error) { return []string{args}, nil }))

type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// failureOf returns the message with which check ends its test.
func failureOf(t *testing.T, check func(testing.TB)) string {
	t.Helper()
	recorder := &fatalRecorder{TB: t}
	var test sync.WaitGroup
	test.Go(func() { check(recorder) })
	test.Wait()
	return recorder.message
}

func TestRequireInsertedInAnOpenTransaction(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		b.insertNew("of another queue")
		db, err := openDB(b.url, "")
		must(t, err)
		db.SetMaxOpenConns(1)
		txs := rheo.NewTransactor(db, db.BeginTx, nil)
		a := b.keep(startApp(ctx, db, newStore(b.url, db), txs, nil, func() {}))
		mail, err := jobs.Open(ctx, a.group.Stream().Client(), txs, "mail", &jobs.Options{Priorities: []jobs.Priority{jobs.Low}})
		must(t, err)
		due := time.Now().Add(time.Hour).Truncate(time.Second).UTC()

		must(t, txs.Run(ctx, func(tx *sql.Tx) error {
			expect(t, len(rheotest.JobsTx(t, mail, tx, Export)), 0)
			id, _, err := mail.InsertAtTx(ctx, tx, jobs.WithPriority(Export.New("alice", "orders"), jobs.Low), due)
			must(t, err)
			job := rheotest.RequireInsertedTx(t, mail, tx, exportV2)
			expect(t, fmt.Sprint(job.ID, job.Key, job.Args, job.Priority, job.RunAt), fmt.Sprint(id, "alice", []string{"orders"}, jobs.Low, due))
			_, _, err = mail.InsertTx(ctx, tx, Import.New("bob", "users"), 0)
			return err
		}))
		expect(t, rheotest.RequireInserted(t, mail, Import).Priority, jobs.Normal)
	})
}

func TestRequireInsertedSaysWhatTheQueueHas(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		b.newQueue("mail", "others", nil, nil, nil).insertNew("of another group")
		b.newQueue("mail:low", "workers", nil, nil, nil).insertNew("of a queue with a similar name")
		requireExport := func(tb testing.TB) {
			tb.Helper()
			rheotest.RequireInserted(tb, m.Table, Export)
		}
		expectText(t, failureOf(t, requireExport), "The queue is empty.\nIf the job is in a transaction")

		b.openMailer(jobs.High).add(jobs.WithPriority(Export.New("alice", "orders"), jobs.High))
		requireImport := func(tb testing.TB) {
			tb.Helper()
			rheotest.RequireInserted(tb, m.Table, Import)
		}
		expectText(t, failureOf(t, requireImport), `type "export", key "alice", high priority, queued, due `)
		requireAppended := func(tb testing.TB) {
			tb.Helper()
			rheotest.RequireAppended(tb, m.Stream(), rheo.Filter{Keys: []string{"alice"}})
		}
		expectText(t, failureOf(t, requireAppended), "use RequireInserted")

		m.add(Export.New("bob", "users"))
		expectText(t, failureOf(t, requireExport), `queue "mail" has 2 jobs of type "export", want 1`)
		exports := rheotest.Jobs(t, m.Table, Export)
		expect(t, exports[0].Args+", "+exports[1].Args, "orders, users")
	})
}

// routedTypes is an observer that receives the routed type of each handler call.
type routedTypes chan string

func (routedTypes) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (routedTypes) Notice(context.Context, observe.Notice)                         {}

func (r routedTypes) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationHandle {
		r <- result.RoutedType
	}
}

func TestObserverGetsTheRoutedTypeOfAJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		observed := make(routedTypes, 1)
		worker := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Observer: observed}))
		b.insertNew("alice")
		work := func(context.Context, *rheo.Delivery, []string) error { return nil }
		handler := rheo.Route(jobs.Handle[*sql.Tx](nil, exportV2, work, rheo.Policy{}))
		_, err := worker.NewConsumer(handler, nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, receive(b.t, observed), "export.v2")
	})
}
