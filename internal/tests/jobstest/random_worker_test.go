package jobstest_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// This is the worker process of TestRandomSteps.

const randomLease = time.Second

// report is a line of a worker's output. It prints one when a delivery or a handler begins, and one when it ends.
type report struct {
	Call         string // identifies the delivery
	IsHandler    bool   // false for the whole delivery
	Job, Key     string
	Attempt, PID int
	IsUnique     bool
	Begin, End   time.Time
	Succeeded    bool
}

func (r *report) overlaps(other *report) bool {
	return r.Begin.Before(other.End) && other.Begin.Before(r.End)
}

func reportCall(call string, d *rheo.Delivery, isHandler bool, do func() error) error {
	r := report{Call: call, IsHandler: isHandler, Job: "jobs/" + strings.TrimPrefix(d.ID, "jobs/"), Key: d.Key, Begin: time.Now()}
	r.Attempt = d.Attempt
	r.PID = os.Getpid()
	r.IsUnique = d.Metadata["rheo_unique"] != ""
	fmt.Println(string(rheo.JSON(r)))
	defer func() {
		r.End = time.Now()
		fmt.Println(string(rheo.JSON(r)))
	}()
	err := do()
	r.Succeeded = err == nil
	return err
}

type callKey struct{}

// runRandomWorker handles jobs whose payload is a script, with one letter for each attempt.
func runRandomWorker(ctx context.Context, a *app) error {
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
			return randomFailOver(ctx, os.Getenv(urlVariable), a.db)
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
		err := reportCall(call, d, true, func() error { return play(ctx, d, script) })
		if err != nil {
			return err
		}
		jobs.SetResult(ctx, call)
		if strings.Contains(script, "t") {
			return a.completeInTx(ctx, d, script)
		}
		return nil
	}
	next := rheo.Route(a.handle(Export, work, rheo.Policy{MaxAttempts: 2}))
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		call := rand.Text()
		return reportCall(call, d, false, func() error { return next(context.WithValue(ctx, callKey{}, call), d) })
	}
	fmt.Println("ready")
	return a.Run(ctx, handler, &rheo.ConsumerOptions{IgnoreOutages: true, LeaseDuration: randomLease, StopTimeout: 50 * time.Millisecond})
}
