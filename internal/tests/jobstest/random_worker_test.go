package jobstest_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
)

// This is the worker process of TestRandomSteps and TestCrashesUnderBatches.

const randomLease = time.Second

// report is a line of a worker's output. It prints one when a delivery or a handler begins, and one when it ends.
type report struct {
	Call         string // identifies the delivery
	IsHandler    bool   // false for the whole delivery
	Job, Key     string
	Attempt, PID int
	IsUnique     bool
	IsNextStep   bool
	Batch        jobs.Batch
	Begin, End   time.Time
	Succeeded    bool
}

func (r *report) overlaps(other *report) bool {
	return r.Begin.Before(other.End) && other.Begin.Before(r.End)
}

// randomJobID returns the ID of an event's job.
func randomJobID(stream, eventID string) string {
	return stream + "/" + strings.TrimPrefix(eventID, stream+"/")
}

var randomPriorities = []jobs.Priority{jobs.High, jobs.Normal, jobs.Low}

// randomWorker handles jobs whose payload is a script, with one letter for each attempt.
type randomWorker struct {
	*jobs.Table[*sql.Tx]
	db    *sql.DB
	txs   rheo.Transactor[*sql.Tx]
	url   string
	print func(line string)
}

// openRandomWorker adds the priorities to the app's queue.
func openRandomWorker(ctx context.Context, a *app, url string) (*randomWorker, error) {
	txs := rheo.NewTransactor(a.db, a.db.BeginTx, nil)
	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
	table, err := jobs.Open(ctx, a.Stream().Client(), txs, a.Stream().Name(), options)
	return &randomWorker{Table: table, db: a.db, txs: txs, url: url}, err
}

// openReportingWorker returns a worker with its own client, which the caller must close.
func openReportingWorker(ctx context.Context, url string, printLine func(string)) (w *randomWorker, closeApp func(), err error) {
	a, err := openSQL(ctx, url, "", &rheo.Options{Observer: reporter(printLine)})
	if err != nil {
		return nil, nil, err
	}
	w, err = openRandomWorker(ctx, a, url)
	if err != nil {
		a.close()
		return nil, nil, err
	}
	w.print = printLine
	return w, a.close, nil
}

func runRandomWorker(ctx context.Context, url string) error {
	w, closeApp, err := openReportingWorker(ctx, url, func(line string) { fmt.Println(line) })
	if err != nil {
		return err
	}
	defer closeApp()
	w.print("ready")
	return w.newConsumer().Run(ctx)
}

// reporter prints the reports of whole deliveries, which begin before the queue starts the job.
type reporter func(line string)

// callKey is the key of the delivery's *report.
type callKey struct{}

func (printLine reporter) Start(ctx context.Context, operation observe.Operation) context.Context {
	if operation.Name != observe.OperationHandle {
		return ctx
	}
	e := operation.Events[0]
	r := &report{Call: rand.Text(), Job: randomJobID(operation.Stream, e.ID), Attempt: e.Attempt, PID: os.Getpid(), Begin: time.Now()}
	r.IsUnique = e.Metadata["rheo_unique"] != ""
	printLine(string(rheo.JSON(r)))
	return context.WithValue(ctx, callKey{}, r)
}

func (printLine reporter) End(ctx context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationHandle {
		r := *ctx.Value(callKey{}).(*report)
		r.End = time.Now()
		r.Succeeded = result.Err == nil
		printLine(string(rheo.JSON(r)))
	}
}

func (reporter) Notice(context.Context, observe.Notice) {}

func (w *randomWorker) reportHandler(ctx context.Context, d *rheo.Delivery, do func() error) (call string, err error) {
	r := *ctx.Value(callKey{}).(*report)
	r.IsHandler = true
	r.Key = d.Key
	r.IsNextStep = d.Progress != ""
	r.Batch = jobs.BatchOf(d.Event)
	r.Begin = time.Now()
	w.print(string(rheo.JSON(r)))
	defer func() {
		r.End = time.Now()
		w.print(string(rheo.JSON(r)))
	}()
	err = do()
	r.Succeeded = err == nil
	return r.Call, err
}

func (w *randomWorker) newConsumer() *rheo.Consumer {
	complete := rheo.InTx(w.txs, func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, _ string) error {
		if d.Sequence%2 == 0 { // it makes no difference
			return w.CompleteTx(ctx, tx)
		}
		return nil
	})
	play := func(ctx context.Context, d *rheo.Delivery, script string) error {
		letter := script[min(d.Attempt, len(script))-1]
		duration := 5 * time.Millisecond
		if letter == 'l' { // long enough to be cancelled or interrupted
			duration = 600 * time.Millisecond
		}
		select {
		case <-time.After(duration):
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case letter == 'e':
			return errBusy
		case letter == 'f':
			return randomFailOver(ctx, w.url, w.db)
		case letter == 'p':
			panic("oops")
		case letter == 'r':
			return rheo.Reject(errBusy)
		case letter == 'c' && d.Progress == "":
			return rheo.Continue("second step")
		}
		return nil
	}
	work := func(ctx context.Context, d *rheo.Delivery, script string) error {
		call, err := w.reportHandler(ctx, d, func() error { return play(ctx, d, script) })
		if err != nil {
			return err
		}
		jobs.SetResult(ctx, call)
		if strings.Contains(script, "t") {
			return complete(ctx, d, script)
		}
		return nil
	}
	policy := rheo.Policy{MaxAttempts: 2}
	routes := []rheo.Handler{rheo.Route(Export.Handle(work).With(policy)), rheo.Route(jobs.Handle(w.Table, Export, work, policy))}
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		script, err := Export.Decode(d.Event)
		if err != nil || d.Sequence%3 != 0 || strings.Contains(script, "p") {
			return routes[d.Sequence%3/2](ctx, d)
		}
		err = work(ctx, d, script) // without a route or a policy
		if errors.Is(err, errBusy) && d.Attempt >= policy.MaxAttempts {
			return rheo.Reject(err)
		}
		return err
	}
	return w.NewConsumer(handler, &rheo.ConsumerOptions{IgnoreOutages: true, LeaseDuration: randomLease, StopTimeout: 50 * time.Millisecond})
}
