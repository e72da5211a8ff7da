package jobstest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func withKeys(keys ...string) jobs.Filter { return jobs.Filter{Filter: rheo.Filter{Keys: keys}} }
func withIDs(ids ...string) jobs.Filter   { return jobs.Filter{Filter: rheo.Filter{IDs: ids}} }

func withCondition(field, op string, value any) jobs.Filter {
	return jobs.Filter{Filter: rheo.Filter{Where: []rheo.Condition{{Field: field, Op: op, Value: value}}}}
}

// apply returns a text such as "2 of 3, map[a reason:1]".
func (b *testbed) apply(plan *jobs.Plan, err error) string {
	b.t.Helper()
	must(b.t, err)
	outcome, err := plan.Apply(b.t.Context())
	must(b.t, err)
	return strings.TrimSuffix(fmt.Sprintf("%d of %d, %v", outcome.Changed, plan.Count, outcome.Skipped), ", map[]")
}

func (b *testbed) retry(filter jobs.Filter) string {
	b.t.Helper()
	return b.apply(b.admin().PlanRetry(b.t.Context(), filter))
}

// listRuns drains the queue, and returns the sorted keys of the jobs that ran.
func (b *testbed) listRuns() string {
	b.t.Helper()
	keys := make(chan string, 10_000)
	b.drain(func(_ context.Context, d *rheo.Delivery, _ string) error {
		keys <- d.Key
		return nil
	})
	var list []string
	for len(keys) > 0 {
		list = append(list, <-keys)
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func TestFindJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		other := b.newQueue("other", "senders", nil, nil, nil)
		names := map[string]string{}
		add := func(q *testbed, name, jobType, key string, total int) (id string) {
			payload := rheo.JSON(map[string]int{"total": total})
			id = q.insert(rheo.Event{Type: jobType, Key: key, Payload: payload, Metadata: map[string]string{"tenant": "t" + key}}, 0)
			names[id] = name
			return id
		}
		add(b, "a", "export", "1", 10)
		b.cancel(add(b, "b", "import", "1", 20))
		c := add(other, "c", "export", "2", 30)
		add(b, "d", "export", "", 40)
		add(other, "e", "import", "1", 50)

		for _, c := range []struct {
			filter jobs.Filter
			want   string
		}{
			{jobs.Filter{}, "edcba"},
			{jobs.Filter{Streams: []string{"other"}}, "ec"},
			{jobs.Filter{Group: "workers"}, "dba"},
			{jobs.Filter{Statuses: []jobs.Status{jobs.Cancelled, jobs.Failed}}, "b"},
			{withKeys("1"), "eba"},
			{withKeys("2", ""), "dc"},
			{withKeys("1\x00"), ""},
			{withIDs(c), "c"},
			{jobs.Filter{Filter: rheo.Filter{Types: []string{"import"}, Keys: []string{"1", "2"}}}, "eb"},
			{jobs.Filter{Filter: rheo.Filter{Since: other.get(c).RunAt}}, "edc"},
			{jobs.Filter{Filter: rheo.Filter{Before: other.get(c).RunAt}}, "ba"},
			{withCondition("metadata.tenant", "=", "t2"), "c"},
			{withCondition("payload.total", ">", 25), "edc"},
			{withCondition("sequence", "<", 3), ""},
		} {
			for _, limit := range []int{1, 2, 100} {
				var found []string
				for cursor, isFirst := "", true; isFirst || cursor != ""; isFirst = false {
					records, next, err := b.admin().Page(t.Context(), c.filter, cursor, limit)
					must(t, err)
					for i := range records {
						found = append(found, names[records[i].ID])
					}
					cursor = next
				}
				got := strings.Join(found, "")
				if got != c.want {
					t.Errorf("%+v in pages of %d finds %q, want %q", c.filter, limit, got, c.want)
				}
			}
			records, err := rheo.Collect(b.admin().Query(t.Context(), c.filter))
			must(t, err)
			expect(t, len(records), len(c.want))
			counts, err := b.admin().Count(t.Context(), c.filter, 0)
			must(t, err)
			expect(t, counts[jobs.Queued]+counts[jobs.Cancelled], len(c.want))
		}
		counts, err := b.admin().Count(t.Context(), jobs.Filter{}, 3)
		must(t, err)
		expect(t, fmt.Sprint(counts[jobs.Queued], counts[jobs.Cancelled]), "3 1")
		expect(t, b.record(c).Metadata["tenant"]+" "+b.record(c).Group, "t2 senders")
	})
}

func TestAdminRefusesMistakes(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		b.insertNew("alice")
		for _, filter := range []jobs.Filter{
			{}, withKeys(""), {Filter: rheo.Filter{Keys: []string{}}, Group: "workers"}, {Streams: []string{}, Group: "workers"}, {Statuses: []jobs.Status{"done"}},
		} {
			_, err := b.admin().PlanCancel(ctx, filter)
			expectError(t, err, rheo.ErrInvalid, "")
			_, err = b.admin().PlanRetry(ctx, filter)
			expectError(t, err, rheo.ErrInvalid, "")
		}
		for _, filter := range []jobs.Filter{{Streams: []string{"missing"}}, {Group: "missing"}} {
			_, err := b.admin().Count(ctx, filter, 0)
			expectError(t, err, rheo.ErrNotFound, "missing")
		}
		_, _, err := b.admin().Page(ctx, jobs.Filter{}, "?", 1)
		expectError(t, err, rheo.ErrInvalid, "cursor")
		_, err = b.admin().Get(ctx, "jobs/missing")
		expectError(t, err, rheo.ErrNotFound, "no job has the ID")
	})
}

func TestRetryRunsAnyFinishedJob(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		for _, isTrimmed := range []bool{false, true} {
			name := fmt.Sprint("trimmed-", isTrimmed)
			q := b.newQueue(name, "workers", nil, nil, nil)
			succeeded := q.insertNew("succeeded")
			q.append(Export.New("appended", ""))
			q.insertNew("failed")
			q.cancel(q.insertNew("skipped"))
			waiting := q.insertNew("waiting")
			q.insertNew("erased")
			q.drain(func(ctx context.Context, d *rheo.Delivery, _ string) error {
				jobs.SetResult(ctx, "first")
				return map[string]error{"failed": rheo.Reject(errBusy), "waiting": rheo.RetryAfter(time.Hour, errBusy)}[d.Key]
			})
			q.cancel(waiting)
			q.eraseKeys("erased")
			q.cancel(q.insertNew("unreached"))
			delayed := q.insert(unique("delayed"), time.Hour)
			q.cancel(delayed)
			if isTrimmed {
				_, err := q.Stream().Cancel(ctx, "delayed", delayed)
				must(t, err)
				_, err = q.Stream().Client().EnsureStream(ctx, name, &rheo.StreamConfig{MaxEvents: 1})
				must(t, err)
				trimmed, err := q.Stream().Trim(ctx)
				must(t, err)
				expect(t, trimmed >= 2, true)
			}

			all := jobs.Filter{Streams: []string{name}, AsOf: time.Now()}
			plan, err := q.admin().PlanRetry(ctx, all)
			expect(t, q.apply(plan, err), "7 of 7")
			job := q.get(succeeded)
			expect(t, string(job.Status)+job.Result, "queued")
			q.expectKeyTaken("succeeded", succeeded)
			expect(t, q.listRuns(), "appended failed skipped succeeded unreached waiting")
			expect(t, q.listAttempts(succeeded), "1: , 1: ")
			q.awaitGroup("0 unfinished, 0 dead")
			state, err := q.group.StateOf(ctx, rheo.Event{Key: "delayed", ID: delayed})
			must(t, err)
			expect(t, string(state.State)+"/"+state.Job, "scheduled/queued")

			expect(t, q.apply(plan, nil), "0 of 7, map[they had changed in the meantime:7]")
			expect(t, q.retry(all), "0 of 0")
			expect(t, b.count("rheo_jobs WHERE stream = '"+name+"'"), 8)
		}
	})
}

func TestRetryLeavesAJobWhoseTwinIsUnfinished(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		b.drain(succeed)
		b.insert(unique("alice"), time.Hour)
		expect(b.t, b.retry(withIDs(id)), "0 of 1, map[another unique job has their key:1]")
		expect(b.t, b.describe(id), "succeeded/1")
	})
}

// The process that retried the job has crashed before it could reopen the event.
func TestInterruptedRetryDoesNotCountAsASuccess(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		b.drain(succeed)
		b.exec("UPDATE rheo_jobs SET status = 'queued', attempt = 0")
		b.drain(b.mustNotRun)
		expectText(b.t, b.awaitJob(id, "failed/0").Error, "retry it")
		expect(b.t, b.retry(withIDs(id)), "1 of 1")
		expect(b.t, b.listRuns(), "alice")
	})
}

func TestCancelJobsThatHaveNoRow(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		b.append(Export.New("mail", ""))
		b.drain(succeed)
		b.removeOld(0)
		b.append(slices.Repeat([]rheo.Event{Export.New("mail", "")}, 250)...)
		b.insert(Export.New("mail", ""), 0)
		_, err := b.Stream().Schedule(ctx, rheo.ScheduledEvent{Event: Export.New("mail", ""), At: time.Now().Add(-time.Hour)})
		must(t, err)
		byID := "jobs/" + b.append(Export.New("by-id", ""))[0].ID
		b.append(Export.New("kept", ""))
		expect(t, b.record(byID).Status, jobs.Queued)

		plan, err := b.admin().PlanCancel(ctx, withKeys("mail"))
		b.append(Export.New("mail", "")) // not counted
		expect(t, b.apply(plan, err), "252 of 252")
		expect(t, b.cancel(byID), true)
		isCancelled, err := b.CancelKey(ctx, "kept") // it selects only rows, because it must not scan the log
		must(t, err)
		expect(t, isCancelled, false)
		expect(t, b.listRuns(), "kept mail")
		expect(t, b.count("rheo_jobs WHERE status = 'cancelled'"), 253)
	})
}

func TestCancelDoesNotBringErasedDataBack(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		ctx := b.t.Context()
		b.append(Export.New("secret", "secret"))
		_, err := b.Stream().Schedule(ctx, rheo.ScheduledEvent{Event: Export.New("secret", "secret"), At: time.Now().Add(time.Hour)})
		must(b.t, err)
		plan, err := b.admin().PlanCancel(ctx, withKeys("secret"))
		b.eraseKeys("secret")
		expectText(b.t, b.apply(plan, err), " of 2")
		expect(b.t, b.countSecrets(), 0)
	})
}

func TestNarrowedPlanLeavesTheOtherJobsAlone(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		chosen := []string{b.insertNew("alice"), b.scheduleReminder("carol")}
		b.insertNew("bob")
		b.append(Export.New("dave", ""))
		plan, err := b.admin().PlanCancel(b.t.Context(), jobs.Filter{Streams: []string{"jobs"}})
		must(b.t, err)
		plan.Narrow(func(id string, _ int64) bool { return slices.Contains(chosen, id) })
		expect(b.t, fmt.Sprint(plan.ByStatus), "map[queued:2]")
		expect(b.t, b.apply(plan, nil), "2 of 2")
		expect(b.t, b.listRuns(), "bob dave")
	})
}
