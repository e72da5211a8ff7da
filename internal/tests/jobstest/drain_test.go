package jobstest_test

import (
	"context"
	"runtime"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func TestDrainFreesTheKeyOfAJobThatNeverReturned(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		_, err := b.Stream().EnsureGroup(b.t.Context(), "workers", &rheo.GroupConfig{MaxAttempts: 1})
		must(b.t, err)
		id := b.insertNew("alice")
		b.drain(func(context.Context, *rheo.Delivery, string) error {
			runtime.Goexit()
			return nil
		})
		expect(b.t, b.get(id).Status, jobs.Failed)
		b.insertNew("alice")
	})
}

// The job's event is finished while its handler, in another process, has yet to set the result.
func TestDrainLeavesAJobThatHasCommittedAndStillRuns(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		b.startWorker(rheo.Policy{}, nil)
		id := b.insertNew("alice")
		c := b.nextCall(id)
		committed := make(chan error, 1)
		drained := make(chan struct{})
		c.ends <- func(ctx context.Context) error {
			committed <- b.ackInTx(ctx, c.Delivery, "")
			select {
			case <-drained:
			case <-b.t.Context().Done():
			}
			jobs.SetResult(ctx, "done")
			return nil
		}
		must(b.t, receive(b.t, committed))
		b.drain(succeed)
		expect(b.t, b.describe(id), "running/1")
		close(drained)
		expect(b.t, b.awaitJob(id, "succeeded/1").Result, "done")
	})
}
