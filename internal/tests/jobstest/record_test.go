package jobstest_test

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// handlerKinds are the ways in which a program can give a queue its work.
var handlerKinds = map[string]func(*mailer, work, rheo.Policy) rheo.Handler{
	"Type.Handle": func(_ *mailer, w work, policy rheo.Policy) rheo.Handler {
		return rheo.Route(Export.Handle(w).With(policy))
	},
	"a fallback": func(_ *mailer, w work, policy rheo.Policy) rheo.Handler {
		return rheo.Route(rheo.OtherTypes(rheo.HandleJSON(w)).With(policy))
	},
	"jobs.Handle": func(m *mailer, w work, policy rheo.Policy) rheo.Handler {
		return rheo.Route(jobs.Handle(m.Table, Export, w, policy))
	},
	"jobs.Handle for another queue": func(m *mailer, w work, policy rheo.Policy) rheo.Handler {
		other, err := jobs.Open(m.t.Context(), m.client, m.txs, "other", nil)
		must(m.t, err)
		return rheo.Route(jobs.Handle(other, Export, w, policy))
	},
}

func withEachHandlerKind(t *testing.T, test func(m *mailer, route func(work, rheo.Policy) rheo.Handler)) {
	t.Helper()
	for name, route := range handlerKinds {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				m := b.openMailer()
				test(m, func(w work, policy rheo.Policy) rheo.Handler { return route(m, w, policy) })
			})
		})
	}
}

func (m *mailer) summarize(id string) string {
	m.t.Helper()
	record, err := jobs.NewAdmin(m.client).Get(m.t.Context(), id)
	must(m.t, err)
	return fmt.Sprintf("%s/%d, %d attempts", record.Status, record.Attempt, len(record.Attempts))
}

func TestAnyHandlerHasProgressResultsAndCancellation(t *testing.T) {
	withEachHandlerKind(t, func(m *mailer, route func(work, rheo.Policy) rheo.Handler) {
		skipped := m.add(Export.New("skipped", ""))
		m.cancel(skipped)
		finished := m.add(Export.New("finished", ""))
		stopped := m.add(Export.New("stopped", ""))
		m.start(route(func(ctx context.Context, d *rheo.Delivery, _ string) error {
			jobs.SetProgress(ctx, "begun")
			jobs.SetResult(ctx, d.Key)
			if d.Key == "stopped" {
				<-ctx.Done()
			}
			return context.Cause(ctx)
		}, rheo.Policy{}), nil)
		passTime(time.Second)
		expect(m.t, m.summarize(skipped)+m.job(skipped).Result, "cancelled/0, 0 attempts")
		expect(m.t, m.summarize(finished)+" "+m.job(finished).Result, "succeeded/1, 1 attempts finished")
		expect(m.t, m.summarize(stopped)+" "+m.job(stopped).Progress, "running/1, 1 attempts begun")
		m.cancel(stopped)
		passTime(time.Second)
		expect(m.t, m.summarize(stopped), "cancelled/1, 1 attempts")
	})
}

func TestOnLastFailureFollowsTheRecordOfAnyHandler(t *testing.T) {
	withEachHandlerKind(t, func(m *mailer, route func(work, rheo.Policy) rheo.Handler) {
		failed := m.add(unique("failed"))
		cancelled := m.add(unique("cancelled"))
		notices := make(chan string, 10)
		notify := func(ctx context.Context, d *rheo.Delivery, _ error) error {
			_, isKeyFree, err := m.Insert(ctx, unique(d.Key), time.Hour)
			notices <- fmt.Sprint(d.Key, ": ", m.summarize(d.ID), " ", isKeyFree, " ", err)
			return nil
		}
		m.start(route(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Key == "cancelled" && d.Attempt == 2 {
				m.cancel(d.ID)
			}
			return errBusy
		}, rheo.Policy{MaxAttempts: 2, OnLastFailure: notify}), nil)
		passTime(time.Minute)
		expect(m.t, m.summarize(failed)+"; "+m.summarize(cancelled), "failed/2, 2 attempts; cancelled/2, 2 attempts")
		expect(m.t, len(notices), 1)
		expect(m.t, receive(m.t, notices), "failed: failed/2, 2 attempts true <nil>")
	})
}

func TestPlainHandlerFailsItsJobBeforeTheDeadLetter(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 1})
		failing := m.add(Export.New("fails", ""))
		panicking := m.add(Export.New("panics", ""))
		m.drain(func(_ context.Context, d *rheo.Delivery) error {
			if d.Key == "panics" {
				panic("no printer")
			}
			return errBusy
		}, nil)
		for id, text := range map[string]string{failing: errBusy.Error(), panicking: "no printer"} {
			record, err := jobs.NewAdmin(m.client).Get(b.t.Context(), id)
			must(b.t, err)
			expect(b.t, m.summarize(id), "failed/1, 1 attempts")
			expectText(b.t, record.Attempts[0].Error, text) // a later correction would say that the attempt never reported
		}
	})
}

func TestHandleKeepsUndecodableJobsFromOnLastFailure(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		queue := b.newQueue("once", "workers", nil, &rheo.GroupConfig{MaxAttempts: 1}, nil)
		appended := queue.append(rheo.Event{ID: "a", Type: Export.Name(), Payload: []byte("5")})
		_, err := queue.NewConsumer(queue.newHandler(queue.app, rheo.Policy{}), nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, queue.describe("once/"+appended[0].ID), "failed/1")
		expect(b.t, len(b.notices), 0)
	})
}

func TestOrdinaryEventsOfASharedGroupGetNoRows(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		queue := b.newQueue("shared", "workers", nil, &rheo.GroupConfig{MaxAttempts: 1}, nil)
		withID := func(id string, event rheo.Event) rheo.Event {
			event.ID = id
			return event
		}
		queue.append(
			withID("ordinary", Import.New("", "")), withID("failing", Import.New("", "fail")),
			rheo.Event{ID: "ignored", Type: "noise", Payload: []byte("1")}, rheo.Event{ID: "unknown", Type: "new", Payload: []byte("1")},
			withID("unique", jobs.Unique(Import.New("", ""))), withID("job", Export.New("", "")),
		)
		inserted := queue.insert(Import.New("", ""), 0)
		plain := Import.Handle(func(_ context.Context, _ *rheo.Delivery, text string) error {
			if text == "fail" {
				return errBusy
			}
			return nil
		})
		handler := rheo.Route(plain, rheo.Ignore("noise"), b.handle(Export, succeed, rheo.Policy{})) // b is another queue
		result, err := queue.NewConsumer(handler, nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, fmt.Sprint(result.Finished, " finished, ", b.count("rheo_jobs"), " rows"), "7 finished, 3 rows")
		for _, id := range []string{inserted, "shared/unique", "shared/job"} {
			expect(b.t, queue.describe(id), "succeeded/1")
		}
	})
}

func TestIgnoredEventCancelsTheRowThatItHas(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := "jobs/" + b.append(Export.New("", ""))[0].ID
		fail := func(context.Context, *rheo.Delivery, string) error { return rheo.RetryAfter(time.Hour, errBusy) }
		_, err := b.NewConsumer(rheo.Route(b.handle(Export, fail, rheo.Policy{})), nil).Drain(b.t.Context())
		must(b.t, err)
		_, err = b.group.RetryNow(b.t.Context())
		must(b.t, err)
		_, err = b.NewConsumer(rheo.Route(rheo.Ignore(Export.Name())), nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, b.get(id).Status, jobs.Cancelled)
	})
}

func TestJobThatIsLeftToAnotherProcessShowsNoAttempt(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		newer := b.openMailer()
		mayEnd := make(chan struct{})
		newer.add(Import.New("", ""))
		wait := func(context.Context, *rheo.Delivery, string) error {
			<-mayEnd
			return nil
		}
		newer.start(rheo.Route(Import.Handle(wait), Export.Handle(succeed)), &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1})
		passTime(time.Minute)

		older := b.openMailer()
		var refusals atomic.Int64
		stop := older.start(func(ctx context.Context, d *rheo.Delivery) error {
			refusals.Add(1)
			return rheo.Route(Import.Handle(succeed))(ctx, d)
		}, nil)
		id := newer.add(Export.New("", ""))
		passTime(10 * time.Second)
		stop()
		expect(b.t, fmt.Sprint(refusals.Load() > 0, " ", newer.summarize(id), newer.job(id).Error), "true queued/0, 0 attempts")
		close(mayEnd)
		passTime(time.Minute)
		expect(b.t, newer.summarize(id), "succeeded/1, 1 attempts")
	})
}

// TestTransactionSavesTheSuccess reads the row as soon as the transaction has committed, which is what a crash would leave.
func TestTransactionSavesTheSuccess(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		m := b.openMailer()
		inTx := func(do func(context.Context, *sql.Tx) error) work {
			return rheo.InTx(m.txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error { return do(ctx, tx) })
		}
		setResult := func(ctx context.Context, _ *sql.Tx) error {
			jobs.SetResult(ctx, "done")
			return nil
		}
		for name, w := range map[string]work{
			"InTx": inTx(setResult),
			"InTx with CompleteTx": inTx(func(ctx context.Context, tx *sql.Tx) error {
				jobs.SetResult(ctx, "done")
				return m.CompleteTx(ctx, tx)
			}),
			"a result after CompleteTx": inTx(func(ctx context.Context, tx *sql.Tx) error {
				defer jobs.SetResult(ctx, "done")
				return m.CompleteTx(ctx, tx)
			}),
			"InTx after a rollback": func(ctx context.Context, d *rheo.Delivery, text string) error {
				jobs.SetResult(ctx, "done")
				_ = inTx(func(ctx context.Context, tx *sql.Tx) error { return cmp.Or(m.CompleteTx(ctx, tx), errBusy) })(ctx, d, text)
				return inTx(func(context.Context, *sql.Tx) error { return nil })(ctx, d, text)
			},
			"AckTx with CompleteTx": func(ctx context.Context, d *rheo.Delivery, _ string) error {
				jobs.SetResult(ctx, "done")
				return m.txs.Run(ctx, func(tx *sql.Tx) error { return cmp.Or(m.CompleteTx(ctx, tx), rheo.AckTx(ctx, m.txs.Tx(tx), d)) })
			},
		} {
			m.add(unique(""))
			var committed jobs.Job
			m.drain(rheo.Route(Export.Handle(func(ctx context.Context, d *rheo.Delivery, text string) error {
				err := w(ctx, d, text)
				committed = m.job(d.ID)
				return err
			})), nil)
			expect(b.t, fmt.Sprint(name, ": ", committed.Status, " ", committed.Result), name+": succeeded done")
		}
	})
}

func TestSerializableTransactionsOfOtherJobsDoNotConflict(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		const count = 8
		m := b.openMailer()
		m.addCopies(count, Export.New("", ""))
		db, err := openDB(b.url, "")
		must(b.t, err)
		defer db.Close()
		begin := func(ctx context.Context, _ *sql.TxOptions) (*sql.Tx, error) {
			return db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelSerializable})
		}
		var completed sync.WaitGroup
		completed.Add(count)
		overlap := func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
			err := m.CompleteTx(ctx, tx)
			completed.Done()
			completed.Wait()
			return err
		}
		handler := Export.Handle(rheo.InTx(rheo.NewTransactor(db, begin, nil), overlap)).With(rheo.Policy{MaxAttempts: 1})
		m.drain(rheo.Route(handler), nil)
		expect(b.t, b.count("rheo_jobs WHERE status = 'succeeded'"), count)
	})
}

func TestTransactionDoesNotBringARemovedJobBack(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		m := b.openMailer()
		m.add(Export.New("", ""))
		var completeErr error
		m.drain(func(ctx context.Context, d *rheo.Delivery) error {
			b.exec("DELETE FROM rheo_jobs")
			return m.txs.Run(ctx, func(tx *sql.Tx) error {
				completeErr = m.CompleteTx(ctx, tx)
				return nil
			}, d)
		}, nil)
		expectError(b.t, completeErr, rheo.ErrStaleLease, "complete a job")
		expect(b.t, b.count("rheo_jobs"), 0)
	})
}

func TestFailedTransactionSavesNoSuccess(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		id := m.add(Export.New("", ""))
		m.drain(rheo.Route(Export.Handle(rheo.InTx(m.txs, func(context.Context, *sql.Tx, *rheo.Delivery, string) error {
			return rheo.RetryAfter(time.Hour, errBusy)
		}))), nil)
		expect(b.t, m.summarize(id), "retrying/1, 1 attempts")
	})
}

func TestCompleteTxDoesNothingOutsideAJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		id := m.add(Export.New("", ""))
		must(b.t, m.txs.Run(b.t.Context(), func(tx *sql.Tx) error { return m.CompleteTx(b.t.Context(), tx) }))
		expect(b.t, m.summarize(id), "queued/0, 0 attempts")
	})
}
