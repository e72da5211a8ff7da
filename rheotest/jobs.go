package rheotest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/jobs"
)

// Job is a job whose arguments are a T.
type Job[T any] struct {
	jobs.Job
	// Args has the decoded and upgraded arguments. It is the zero value if the job has been erased.
	Args     T
	Priority jobs.Priority
}

// RequireInserted returns the queue's single job of a type, whatever its priority, due time or status. If there is not
// exactly one, it fails the test and lists the queue's jobs. To check for any other number, use [Jobs].
//
// It reads the job table, in which a periodic or appended job has no row until it is first delivered.
func RequireInserted[X, T any](tb testing.TB, queue *jobs.Table[X], jobType *rheo.Type[T]) Job[T] {
	tb.Helper()
	const hint = "\nIf the job is in a transaction that is still open, use RequireInsertedTx."
	return requireOne(tb, queue.Stream().Name(), listJobs(tb, queue, nil), jobType, hint)
}

// RequireInsertedTx is like [RequireInserted], but reads through your transaction, so it also sees the jobs that the
// transaction has yet to commit. It needs no second connection.
func RequireInsertedTx[X, T any](tb testing.TB, queue *jobs.Table[X], tx X, jobType *rheo.Type[T]) Job[T] {
	tb.Helper()
	return requireOne(tb, queue.Stream().Name(), listJobs(tb, queue, &tx), jobType, "")
}

// Jobs is like [RequireInserted], but returns any number of jobs, in the order in which they are due.
func Jobs[X, T any](tb testing.TB, queue *jobs.Table[X], jobType *rheo.Type[T]) []Job[T] {
	tb.Helper()
	return selectJobs(tb, queue.Stream().Name(), listJobs(tb, queue, nil), jobType)
}

// JobsTx is like [Jobs], but reads through your transaction, as [RequireInsertedTx] does.
func JobsTx[X, T any](tb testing.TB, queue *jobs.Table[X], tx X, jobType *rheo.Type[T]) []Job[T] {
	tb.Helper()
	return selectJobs(tb, queue.Stream().Name(), listJobs(tb, queue, &tx), jobType)
}

// listJobs takes the same queue and tx as [storehook.ListJobs].
func listJobs(tb testing.TB, queue, tx any) []jobs.Job {
	tb.Helper()
	all, err := storehook.RegisteredByJobs.(storehook.ListJobs[jobs.Job])(tb.Context(), queue, tx)
	requireNoError(tb, err)
	return all
}

func selectJobs[T any](tb testing.TB, queue string, all []jobs.Job, jobType *rheo.Type[T]) (selected []Job[T]) {
	tb.Helper()
	for _, job := range all {
		if !slices.Contains(jobType.Names(), job.Type) {
			continue
		}
		decoded := Job[T]{Job: job, Priority: findPriority(queue, job.Stream)}
		if job.Args != "" {
			var err error
			decoded.Args, err = jobType.Decode(rheo.Event{ID: job.ID, Type: job.Type, Payload: []byte(job.Args)})
			requireNoError(tb, err)
		}
		selected = append(selected, decoded)
	}
	return selected
}

func findPriority(queue, stream string) jobs.Priority {
	if stream == queue {
		return jobs.Normal
	}
	return jobs.Priority(strings.TrimPrefix(stream, jobtable.NameClass(queue, "")))
}

// requireOne adds hintIfNone to the failure's message if no job has the type.
func requireOne[T any](tb testing.TB, queue string, all []jobs.Job, jobType *rheo.Type[T], hintIfNone string) Job[T] {
	tb.Helper()
	selected := selectJobs(tb, queue, all, jobType)
	if len(selected) != 1 {
		description := describeContents("queue", all, func(job jobs.Job) string {
			return fmt.Sprintf("type %q, key %q, %s priority, %s, due %s, arguments %.200s",
				job.Type, job.Key, findPriority(queue, job.Stream), job.Status, job.RunAt.Format(time.RFC3339), job.Args)
		})
		if len(selected) == 0 {
			description += hintIfNone
		}
		tb.Fatalf("rheotest: queue %q has %d jobs of type %q, want 1. %s", queue, len(selected), jobType.Name(), description)
	}
	return selected[0]
}
