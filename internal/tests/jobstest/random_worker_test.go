package jobstest_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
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

func runRandomWorker(ctx context.Context, a *app) error {
	w, err := openRandomWorker(ctx, a, os.Getenv(urlVariable))
	if err != nil {
		return err
	}
	w.print = func(line string) { fmt.Println(line) }
	w.print("ready")
	return w.newConsumer().Run(ctx)
}

func (w *randomWorker) reportCall(call string, d *rheo.Delivery, isHandler bool, do func() error) error {
	r := report{Call: call, IsHandler: isHandler, Job: randomJobID(d.Stream, d.ID), Key: d.Key, Begin: time.Now()}
	r.Batch = jobs.BatchOf(d.Event)
	r.Attempt = d.Attempt
	r.PID = os.Getpid()
	r.IsUnique = d.Metadata["rheo_unique"] != ""
	w.print(string(rheo.JSON(r)))
	defer func() {
		r.End = time.Now()
		w.print(string(rheo.JSON(r)))
	}()
	err := do()
	r.Succeeded = err == nil
	return err
}

type callKey struct{}

func (w *randomWorker) newConsumer() *rheo.Consumer {
	complete := rheo.InTx(w.txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
		return w.CompleteTx(ctx, tx)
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
		call := ctx.Value(callKey{}).(string)
		err := w.reportCall(call, d, true, func() error { return play(ctx, d, script) })
		if err != nil {
			return err
		}
		jobs.SetResult(ctx, call)
		if strings.Contains(script, "t") {
			return complete(ctx, d, script)
		}
		return nil
	}
	next := rheo.Route(jobs.Handle(w.Table, Export, work, rheo.Policy{MaxAttempts: 2}))
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		call := rand.Text()
		return w.reportCall(call, d, false, func() error { return next(context.WithValue(ctx, callKey{}, call), d) })
	}
	return w.NewConsumer(handler, &rheo.ConsumerOptions{IgnoreOutages: true, LeaseDuration: randomLease, StopTimeout: 50 * time.Millisecond})
}
