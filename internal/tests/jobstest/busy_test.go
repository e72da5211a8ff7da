package jobstest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// TestBusyQueue uses all of a queue's features at once, from many goroutines. It gives the race detector accesses that
// really overlap, which the other tests avoid in order to be exact, so it runs in every tier.
func TestBusyQueue(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"postgres", "sqlite"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			m := newTestbed(t, kind).openMailer(jobs.High, jobs.Low)
			m.start(m.route(workOnBusyQueue, summarizeBatch), &rheo.ConsumerOptions{Concurrency: 16, IgnoreOutages: true})
			var users sync.WaitGroup
			for user := range 6 {
				users.Go(func() {
					t.Run(fmt.Sprint("user ", user), func(t *testing.T) {
						own := *m
						own.t = t
						own.runBusyBatch(fmt.Sprint("user-", user))
					})
				})
			}
			users.Wait()
		})
	}
}

// workOnBusyQueue does what its argument says, and reports its progress from two goroutines.
func workOnBusyQueue(ctx context.Context, d *rheo.Delivery, script string) error {
	var reporters sync.WaitGroup
	for range 2 {
		reporters.Go(func() { jobs.SetProgress(ctx, "working") })
	}
	reporters.Wait()
	switch {
	case script == "wait":
		<-ctx.Done()
		return ctx.Err()
	case script == "fail":
		return rheo.Reject(errBusy)
	case script == "retry" && d.Attempt == 1:
		return rheo.RetryAfter(0, errBusy)
	}
	jobs.SetResult(ctx, script)
	return nil
}

func summarizeBatch(ctx context.Context, d *rheo.Delivery, _ string) error {
	jobs.SetResult(ctx, fmt.Sprintf("%+v", jobs.BatchOf(d.Event)))
	return nil
}

// runBusyBatch inserts a batch and some unique jobs, cancels the member that waits once its progress shows, and checks
// how all the jobs have ended.
func (m *mailer) runBusyBatch(user string) {
	t := m.t
	priorities := []jobs.Priority{jobs.High, jobs.Normal, jobs.Low}
	members := []jobs.Request{{Event: Export.New(user, "wait")}}
	var singles []string
	for _, priority := range priorities {
		for _, script := range []string{"succeed", "succeed", "retry", "fail"} {
			members = append(members, jobs.Request{Event: jobs.WithPriority(Export.New(user, script), priority)})
		}
		singles = append(singles, m.add(jobs.WithPriority(jobs.Unique(Export.New(user+string(priority), "retry")), priority)))
	}
	lastID, memberIDs, err := m.InsertBatch(t.Context(), members, Import.New(user, ""))
	must(t, err)

	waitFor(t, "working", func() string { return m.job(memberIDs[0]).Progress })
	wasUnfinished, err := m.Cancel(t.Context(), memberIDs[0])
	must(t, err)
	expect(t, wasUnfinished, true)

	expect(t, m.awaitStatus(lastID, jobs.Succeeded).Result, fmt.Sprintf("%+v", jobs.Batch{Succeeded: 9, Failed: 3, Cancelled: 1}))
	expect(t, m.job(memberIDs[0]).Status, jobs.Cancelled)
	for _, id := range singles {
		job := m.awaitStatus(id, jobs.Succeeded)
		expect(t, fmt.Sprint(job.Attempt, " ", job.Result), "2 retry")
	}
}
