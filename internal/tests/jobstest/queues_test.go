package jobstest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These tests check that a row is never mistaken for that of another queue, partition or event.

func retryLater(context.Context, *rheo.Delivery, string) error {
	return rheo.RetryAfter(time.Hour, errBusy)
}

func TestTwinsHaveTheSameQueueTypeAndKey(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		b.insertNew("alice")
		b.newQueue("other", "workers", nil, nil, nil).insertNew("alice")
		b.newQueue("jobs", "audit", nil, nil, nil).insertNew("alice")
		b.insert(jobs.Unique(rheo.Event{Type: Export.Name() + "a", Key: "lice"}), 0)
	})
}

func TestOtherGroupLeavesAnInsertedJobAlone(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		audit := b.newQueue("jobs", "audit", nil, nil, nil)
		id := b.insertNew("alice")
		audit.drain(succeed)
		expect(b.t, b.describe(id), "queued/0")
		b.drain(succeed)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), 2)
	})
}

func TestEventWithTheIDOfAWaitingJobGetsItsOwnRow(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		q := b.newQueue("two", "workers", &rheo.StreamConfig{Partitions: 2}, nil, nil)
		for partition, w := range []work{retryLater, succeed} {
			_, err := q.Stream().AppendTo(b.t.Context(), partition, rheo.Event{ID: "two/welcome", Type: Export.Name(), Payload: rheo.JSON("")})
			must(b.t, err)
			_ = q.deliver(q.fetch(), w)
		}
		expect(b.t, q.describe("two/welcome"), "retrying/1")

		delayed := q.insert(unique("alice"), time.Hour)
		event := Export.New("bob", "")
		event.ID = strings.TrimPrefix(delayed, "two/")
		q.append(event)
		must(b.t, q.deliver(q.fetch(), succeed))
		expect(b.t, q.describe(delayed), "queued/0")
	})
}

func TestIDThatReturnsAfterRetentionRunsAgain(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		q := b.newQueue("short", "workers", &rheo.StreamConfig{MaxEvents: 1}, nil, nil)
		for round := range 3 {
			q.append(rheo.Event{ID: "nightly", Type: Export.Name(), Payload: rheo.JSON("")}, Export.New("", ""))
			q.drain(succeed)
			expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), 2*(round+1))
			_, err := q.Stream().Trim(b.t.Context())
			must(b.t, err)
		}
	})
}

// The other queues' jobs are older, so a sweep that included them would reach them first.
func TestSweepCoversEachStatusOfItsOwnQueue(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		statuses := []string{"queued", "running", "retrying", "cancelled"}
		for _, q := range []*testbed{b, b.newQueue("other", "workers", nil, nil, nil), b.newQueue("jobs", "audit", nil, nil, nil)} {
			for _, status := range statuses {
				q.insertNew(status)
			}
		}
		_, err := b.CancelKey(t.Context(), "cancelled")
		must(t, err)
		must(t, b.group.Seek(t.Context(), rheo.End))
		const own = "stream = 'jobs' AND consumer_group = 'workers'"
		b.exec("UPDATE rheo_jobs SET status = job_key, updated_at = 1, run_at = CASE WHEN " + own + " THEN 2 ELSE 1 END")
		b.insert(unique("secret"), time.Hour)
		b.eraseKeys("secret") // its event is gone, so it needn't be due
		b.exec("UPDATE rheo_jobs SET updated_at = 1")

		b.runWork(b.mustNotRun, nil)
		waitFor(t, "0", func() string { return fmt.Sprint(b.count("rheo_jobs WHERE updated_at = 1 AND " + own)) })
		expect(t, b.count("rheo_jobs WHERE status = 'failed'"), 3)
		expect(t, b.count("rheo_jobs WHERE updated_at = 1"), 2*len(statuses))
	})
}

func TestSweepLooksInTheJobsOwnPartition(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		q := b.newQueue("two", "workers", &rheo.StreamConfig{Partitions: 2}, nil, nil)
		for partition, w := range []work{succeed, retryLater} {
			_, err := q.Stream().AppendTo(b.t.Context(), partition, Export.New("", ""))
			must(b.t, err)
			q.drain(w)
		}
		expect(b.t, b.count("rheo_jobs WHERE status = 'retrying'"), 1)
	})
}

func TestDeadLetterOfAnotherGroupFailsNoJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		audit := b.newQueue("jobs", "audit", nil, nil, nil)
		id := b.insertNew("alice")
		own := audit.insertNew("bob")
		audit.drain(retryLater)
		for _, key := range []string{"alice", "bob"} {
			n, err := audit.group.GiveUpKey(b.t.Context(), key)
			must(b.t, err)
			expect(b.t, n, 1)
		}
		audit.runWork(b.mustNotRun, nil)
		audit.awaitJob(own, "failed/1")
		expect(b.t, b.describe(id), "queued/0")
	})
}
