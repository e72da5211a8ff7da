package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

func TestJobsThatShareAKeyAllRun(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		q := b.newQueue("invoices", "workers", nil, &rheo.GroupConfig{Ordering: rheo.OrderingKey}, nil)
		for i := range 20 {
			q.insert(Export.New(fmt.Sprint("customer-", i%5), ""), 0)
			q.append(Export.New(fmt.Sprint("customer-", i%5), ""))
		}
		q.insertNew("customer-0") // the other jobs with its key are no twins
		var runs atomic.Int64
		q.runWork(func(context.Context, *rheo.Delivery, string) error {
			runs.Add(1)
			return nil
		}, nil)
		q.awaitGroup("0 unfinished, 0 dead")
		expect(b.t, runs.Load(), 41)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), 41)
	})
}

func TestCancelKeyFindsAllJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		const many = 250 // more than one statement cancels
		must(b.t, b.inTx(b.t.Context(), func(insert insertFunc) (err error) {
			for range many {
				_, _, insertErr := insert(Export.New("alice", ""), 0)
				err = errors.Join(err, insertErr)
			}
			return err
		}))
		other := b.insert(Export.New("Alice", ""), 0)
		for _, want := range []bool{true, false} {
			wasUnfinished, err := b.CancelKey(b.t.Context(), "alice")
			must(b.t, err)
			expect(b.t, wasUnfinished, want)
		}
		expect(b.t, b.count("rheo_jobs WHERE status = 'cancelled'"), many)
		expect(b.t, b.describe(other), "queued/0")
	})
}

func TestKeysAndIDsCompareExactly(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		keys := []string{"", "ana", "Ana", "ana ", "aná", "🙂", "🙃", "a'?$1\\", strings.Repeat("k", 1023) + "1", strings.Repeat("k", 1023) + "2"}
		for _, key := range keys {
			id := b.insertNew(key)
			b.expectKeyTaken(key, id)
			expect(t, b.get(id).Key, key)
			for _, other := range []string{strings.ToLower(id), id + " ", id + "\x00", ""} {
				_, err := b.Get(t.Context(), other)
				expectError(t, err, rheo.ErrNotFound, "no job has the ID")
				expectError(t, err, sql.ErrNoRows, "")
				expect(t, b.cancel(other), false)
			}
		}
		_, err := b.CancelKey(t.Context(), "ana")
		must(t, err)
		expect(t, b.count("rheo_jobs WHERE status = 'cancelled'"), 1)

		for _, id := range []string{"order-a", "order-A", "order-á"} {
			b.append(rheo.Event{ID: id, Type: Export.Name(), Payload: rheo.JSON("🙂")})
		}
		b.runWork(func(ctx context.Context, _ *rheo.Delivery, args string) error { return succeedWith(args)(ctx) }, nil)
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, b.count("rheo_jobs WHERE status = 'succeeded'"), len(keys)-1+3)
		expect(t, b.get("jobs/order-A").Result, "🙂")
	})
}

func TestEventsOwnID(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		event := Export.New("order-1", "")
		event.ID = "invoice/order-1"
		_, _, err := b.Insert(t.Context(), event, 0)
		expectError(t, err, rheo.ErrInvalid, "Append")

		b.startWorker(rheo.Policy{}, nil)
		b.append(event)
		b.nextCall(event.ID).end(nil)
		b.awaitJob("jobs/"+event.ID, "succeeded/1")
		b.append(event)
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, b.count("rheo_jobs"), 1)
	})
}

// Rheo compares IDs within a partition, and each group gets every event.
func TestSameIDInOtherPartitionsAndGroups(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		var runs atomic.Int64
		for _, group := range []string{"mail", "audit"} {
			q := b.newQueue("welcomes", group, &rheo.StreamConfig{Partitions: 2}, nil, nil)
			for partition := range 2 {
				_, err := q.group.Stream().AppendTo(b.t.Context(), partition, rheo.Event{ID: "welcome", Type: Export.Name(), Payload: rheo.JSON("")})
				must(b.t, err)
			}
			if group == "mail" {
				q.insertNew("alice")
			}
			q.runWork(func(context.Context, *rheo.Delivery, string) error {
				runs.Add(1)
				return nil
			}, nil)
			q.awaitGroup("0 unfinished, 0 dead")
		}
		expect(b.t, runs.Load(), 6)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), 6)
	})
}

func TestLongestNames(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		name := strings.Repeat("n", 255)
		q := b.newQueue(name, name, nil, nil, &jobs.Options{Table: name[:48]})
		id := q.insertNew("alice")
		q.expectKeyTaken("alice", id)
		q.append(rheo.Event{ID: name, Type: Export.Name(), Payload: rheo.JSON("")})
		q.runWork(succeed, nil)
		q.awaitGroup("0 unfinished, 0 dead")
		expect(b.t, q.describe(id), "succeeded/1")
		expect(b.t, q.describe(name+"/"+name), "succeeded/1")
	})
}

func TestRefusedJobLeavesTheTransactionUsable(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		must(t, b.inTx(t.Context(), func(insert insertFunc) error {
			for _, event := range []rheo.Event{unique("bad\x00key"), jobs.Unique(Export.New("alice", strings.Repeat("x", 2<<20)))} {
				_, _, err := insert(event, 0)
				expectError(t, err, rheo.ErrInvalid, "")
			}
			_, _, err := insert(unique("alice"), 100*365*24*time.Hour)
			expectError(t, err, rheo.ErrInvalid, "years")
			_, isNew, err := insert(unique("alice"), 0)
			expect(t, isNew, true)
			return err
		}))
		expect(t, b.count("rheo_jobs"), 1)
		_, err := b.List(t.Context(), "done", 1)
		expectError(t, err, rheo.ErrInvalid, "succeeded")
	})
}

// The transaction has its snapshot before the twins are inserted, started or finished.
func TestDuplicateAtEachIsolationLevel(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		table, err := jobs.New(ctx, b.group, rheo.NewTransactor(b.db, b.db.BeginTx, nil), nil)
		must(t, err)
		for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
			key := func(name string) string { return fmt.Sprint(level, name) }
			twins := map[string]string{"old": b.insertNew(key("old")), "finished": ""}
			finished := b.insertNew(key("finished"))
			tx, err := b.db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
			must(t, err)
			var streams int
			must(t, tx.QueryRowContext(ctx, "SELECT count(*) FROM rheo_streams").Scan(&streams))
			twins["new"] = b.insertNew(key("new"))
			b.cancel(finished)
			for name, twin := range twins {
				id, isNew, err := table.InsertTx(ctx, tx, unique(key(name)), 0)
				must(t, err)
				if isNew != (twin == "") || !isNew && id != twin {
					t.Errorf("%s: got the job %s, new: %v; want the twin %q", key(name), id, isNew, twin)
				}
			}
			must(t, tx.Commit())
		}
		b.awaitGroup("12 unfinished, 0 dead")
	})
}

// With a unique index on MySQL, gap locks would make some of these transactions deadlock.
func TestConcurrentTransactionsNeverFail(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		var runs, added atomic.Int64
		worker := b.openApp()
		b.run(worker, rheo.Route(worker.handle(Export, func(context.Context, *rheo.Delivery, string) error {
			runs.Add(1)
			return nil
		}, rheo.Policy{})), nil)
		var callers sync.WaitGroup
		for caller := range 8 {
			callers.Go(func() {
				for i := range 40 {
					err := b.inTx(b.t.Context(), func(insert insertFunc) error {
						for _, event := range []rheo.Event{unique(fmt.Sprint("own", caller, i%2)), Export.New("", ""), unique(fmt.Sprint("shared", i%3))} {
							_, isNew, err := insert(event, 0)
							if err != nil {
								return err
							}
							if isNew {
								added.Add(1)
							}
						}
						return nil
					})
					expect(b.t, err, nil)
				}
			})
		}
		callers.Wait()
		b.awaitGroup("0 unfinished, 0 dead")
		expect(b.t, runs.Load(), added.Load())
	})
}

func TestOpenTransactionBlocksNoOtherKey(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		b.cancel(b.insertNew("finished"))
		b.insertNew("waiting")
		worker := b.openApp()
		must(b.t, b.inTx(b.t.Context(), func(insert insertFunc) error {
			for _, key := range []string{"finished", "waiting", "new"} {
				_, _, err := insert(unique(key), 0)
				must(b.t, err)
			}
			b.run(worker, rheo.Route(worker.handle(Export, succeed, rheo.Policy{})), nil)
			for i := range 10 {
				b.awaitJob(b.insertNew(fmt.Sprint(i)), "succeeded/1")
			}
			return nil
		}))
	})
}

func TestFirstJobLocksNoGap(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		must(b.t, b.insertInTx(b.t.Context(), unique("first"), func() error {
			b.insertNew("second")
			return nil
		}))
		expect(b.t, b.count("rheo_jobs"), 2)
	})
}

// On SQLite, concurrent inserts share a transaction.
func TestRefusedJobFailsNoOther(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		var callers sync.WaitGroup
		for caller := range 4 {
			callers.Go(func() {
				for i := range 10 {
					delay := time.Duration(caller%2) * 100 * 365 * 24 * time.Hour
					_, isNew, err := b.Insert(b.t.Context(), unique(fmt.Sprint(caller, i)), delay)
					if isNew != (delay == 0) || errors.Is(err, rheo.ErrInvalid) == isNew {
						b.t.Errorf("a job with the delay %v is new: %v, with the error %v", delay, isNew, err)
					}
				}
			})
		}
		callers.Wait()
		expect(b.t, b.count("rheo_jobs"), 20)
		b.awaitGroup("20 unfinished, 0 dead")
	})
}
