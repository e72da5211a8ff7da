package jobstest_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
)

// needAll is a last job that refuses an incomplete batch.
func needAll(ctx context.Context, d *rheo.Delivery, args string) error {
	if jobs.BatchOf(d.Event).Failed > 0 {
		return rheo.Reject(errBusy)
	}
	return keepCounts(ctx, d, args)
}

func routePlainly(exports, imports work) rheo.Handler {
	return rheo.Route(Export.Handle(exports), Import.Handle(imports))
}

func (m *mailer) retry(filter jobs.Filter) {
	m.t.Helper()
	plan, err := jobs.NewAdmin(m.client).PlanRetry(m.t.Context(), filter)
	must(m.t, err)
	outcome, err := plan.Apply(m.t.Context())
	must(m.t, err)
	expect(m.t, outcome.Changed, plan.Count)
}

// describeBatch returns a waiting job's status with the counts of its members.
func (m *mailer) describeBatch(last string) string {
	m.t.Helper()
	record, err := jobs.NewAdmin(m.client).Get(m.t.Context(), last)
	must(m.t, err)
	return fmt.Sprintf("%s %+v", record.Status, record.Batch)
}

// addFailedBatch returns a batch of two whose first member and last job have failed. All have the same key.
func (m *mailer) addFailedBatch() (last string, members []string) {
	m.t.Helper()
	last, members = m.addBatch(Import.New("album", ""), jobs.Request{Event: Export.New("album", "fail")}, jobs.Request{Event: Export.New("album", "")})
	m.drain(routePlainly(doAsTold, needAll), nil)
	expect(m.t, m.job(last).Status, jobs.Failed)
	return last, members
}

func snooze(context.Context, *rheo.Delivery, string) error { return rheo.Release(time.Hour) }

func (m *mailer) endSnooze(id string) {
	m.t.Helper()
	_, err := m.Stream().Group("workers").Replay(m.t.Context(), rheo.Filter{IDs: []string{id}})
	must(m.t, err)
}

func TestMemberHasNotFailedBeforeItsDeadLetter(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.Low)
		last, members := m.addBatch(jobs.WithPriority(Import.New("", ""), jobs.Low), jobs.Request{Event: Export.New("", "")})
		receiver := rheo.NewReceiver(m.Stream().Group("workers"), &rheo.ReceiverOptions{LeaseDuration: time.Hour})
		defer receiver.Close()
		deliveries, err := receiver.Receive(t.Context(), 1)
		must(t, err)
		b.exec("UPDATE rheo_jobs SET status = 'failed', event_sequence = 1 WHERE status = 'queued'") // as during OnLastFailure
		handler := routePlainly(succeed, keepCounts)
		m.drain(handler, nil)
		expect(t, m.describeBatch(last), "waiting &{Succeeded:0 Failed:0 Cancelled:0 Unfinished:1}")

		must(t, receiver.Settle(t.Context(), rheo.Release(0), deliveries...)) // as after a crash
		m.drain(handler, nil)
		expect(t, m.job(members[0]).Status, jobs.Succeeded)
		expect(t, m.job(last).Result, "{Succeeded:1 Failed:0 Cancelled:0 Unfinished:0}")
	})
}

func TestLastJobStartsSoonAfterOnLastFailure(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		notify := func(context.Context, *rheo.Delivery, error) error {
			takeTime(5500 * time.Millisecond)
			return nil
		}
		last, _ := m.addBatch(Import.New("", ""), jobs.Request{Event: Export.New("", "fail")}, jobs.Request{Event: Export.New("", "")})
		m.start(rheo.Route(Export.Handle(doAsTold).With(rheo.Policy{OnLastFailure: notify}), Import.Handle(keepCounts)), nil)
		passTime(5400 * time.Millisecond)
		expect(b.t, m.job(last).Status, jobs.Waiting)
		passTime(500 * time.Millisecond)
		expect(b.t, m.job(last).Result, "{Succeeded:1 Failed:1 Cancelled:0 Unfinished:0}")
	})
}

func TestLastJobWaitsAgain(t *testing.T) {
	retry := func(m *mailer) { m.retry(jobs.Filter{Statuses: []jobs.Status{jobs.Failed}}) }
	for name, rerun := range map[string]func(*mailer){
		"retry": retry,
		"redrive": func(m *mailer) {
			_, err := m.Stream().Group("workers").RedriveAll(m.t.Context(), rheo.Filter{})
			must(m.t, err)
		},
		"replay": func(m *mailer) {
			_, err := m.Stream().Group("workers").Replay(m.t.Context(), rheo.Filter{Keys: []string{"album"}})
			must(m.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			kinds := oneOrAll("sqlite")
			if name == "retry" {
				kinds = allDatabases
			}
			onDatabases(t, kinds, func(b *testbed) {
				m := b.openMailer()
				last, members := m.addFailedBatch()
				rerun(m)
				expect(b.t, m.drain(routePlainly(snooze, needAll), nil).Waiting, 1)
				expect(b.t, m.describeBatch(last), "waiting &{Succeeded:1 Failed:0 Cancelled:0 Unfinished:1}")

				m.endSnooze(members[0])
				m.drain(routePlainly(succeed, needAll), nil)
				expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}")
				expect(b.t, m.job(last).Attempt, 1)
			})
		})
	}
}

// The member's event is appended again, behind that of the last job.
func TestLastJobDoesNotBlockItsMembersKey(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		ctx := b.t.Context()
		stream, err := b.Stream().Client().EnsureStream(ctx, "mail", nil)
		must(b.t, err)
		_, err = stream.EnsureGroup(ctx, "workers", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
		must(b.t, err)
		m := b.openMailer()
		last, members := m.addFailedBatch()
		_, err = m.client.EnsureStream(ctx, "mail", &rheo.StreamConfig{MaxEvents: 1})
		must(b.t, err)
		_, err = m.Stream().Trim(ctx)
		must(b.t, err)
		m.retry(withIDs(members[0], members[1], last))
		m.drain(routePlainly(succeed, needAll), nil)
		expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}")
	})
}

func TestLastJobIsCancelledWhileItWaitsAgain(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addFailedBatch()
		m.retry(withIDs(members[0], last))
		m.drain(routePlainly(snooze, needAll), nil)
		m.cancel(last)
		m.endSnooze(members[0])
		handler := routePlainly(succeed, needAll)
		m.drain(handler, nil)
		expect(b.t, m.job(last).Status, jobs.Cancelled)

		m.retry(withIDs(last))
		m.drain(handler, nil)
		expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}")
	})
}

func TestLastJobSurvivesACrashBeforeItsReplay(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addFailedBatch()
		m.retry(withIDs(members[0], last))
		m.drain(routePlainly(snooze, needAll), nil)
		m.cancel(members[0])
		b.exec("UPDATE rheo_jobs SET version = 1 WHERE status = 'waiting'") // another worker's claim
		m.start(routePlainly(succeed, needAll), nil)
		passTime(5 * time.Second)
		expect(b.t, m.job(last).Status, jobs.Waiting)
		passTime(10 * time.Second)
		expect(b.t, m.job(last).Result, "{Succeeded:1 Failed:0 Cancelled:1 Unfinished:0}")
	})
}

func TestWorkersCompleteARetriedBatchQuietly(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addFailedBatch()
		m.retry(withIDs(members[0], last))
		logged := make(warnings, 100)
		a := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Logger: slog.New(logged)}))
		worker, err := jobs.Open(b.t.Context(), a.Stream().Client(), rheo.NewTransactor(a.db, a.db.BeginTx, nil), "mail", nil)
		must(b.t, err)
		b.run(&app{table: worker}, routePlainly(new(workLog).workFor(time.Millisecond, nil), needAll), nil)
		passTime(500 * time.Millisecond)
		expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}")
		for len(logged) > 0 {
			b.t.Error("the worker has warned:", <-logged)
		}
	})
}

func TestRetryRequeuesMembersBeforeLastJobs(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		m := b.openMailer(jobs.High, jobs.Low)
		member := jobs.Request{Event: jobs.WithPriority(Export.New("", "fail"), jobs.Low)}
		m.addBatch(jobs.WithPriority(Import.New("", ""), jobs.High), slices.Repeat([]jobs.Request{member}, 210)...) // more than a page
		m.drain(routePlainly(doAsTold, needAll), &rheo.ConsumerOptions{IgnoreOutages: true})
		b.exec(`CREATE TRIGGER check_order BEFORE UPDATE ON rheo_jobs
			WHEN old.type = 'import' AND EXISTS (SELECT 1 FROM rheo_jobs WHERE status = 'failed' AND type = 'export')
			BEGIN SELECT RAISE(ABORT, 'a member has yet to be retried'); END`)
		m.retry(jobs.Filter{Statuses: []jobs.Status{jobs.Failed}})
		expect(b.t, b.count("rheo_jobs WHERE status = 'queued'"), 211)
	})
}

func TestMembersStayForTheirLastJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addFailedBatch()
		removeOldMembers := func() int64 {
			b.exec("UPDATE rheo_jobs SET updated_at = 1 WHERE id = '" + members[1] + "'")
			removed, err := m.RemoveOld(b.t.Context(), time.Hour)
			must(b.t, err)
			return removed
		}
		expect(b.t, removeOldMembers(), 0)
		m.retry(withIDs(members[0], last))
		expect(b.t, removeOldMembers(), 0)
		handler := routePlainly(succeed, needAll)
		m.drain(handler, nil)
		expect(b.t, removeOldMembers(), 1)

		m.retry(withIDs(last))
		m.drain(handler, nil)
		expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}") // and not the event's
	})
}

func TestStepsOfALastJobKeepTheirCounts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addBatch(Import.New("", ""), jobs.Request{Event: Export.New("", "")})
		var hasRetried atomic.Bool
		export := func(ctx context.Context, d *rheo.Delivery, args string) error {
			if hasRetried.Load() {
				return snooze(ctx, d, args)
			}
			return nil
		}
		m.drain(routePlainly(export, func(ctx context.Context, d *rheo.Delivery, args string) error {
			if d.Progress != "" {
				return keepCounts(ctx, d, args)
			}
			hasRetried.Store(true)
			m.retry(withIDs(members[0]))
			return rheo.Continue("second step")
		}), nil)
		expect(b.t, m.job(last).Result, "{Succeeded:1 Failed:0 Cancelled:0 Unfinished:0}")
	})
}

func TestConsumerWithoutTheTableCompletesFailedBatches(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		last, members := m.addBatch(Import.New("", ""), jobs.Request{Event: Export.New("", "fail")}, jobs.Request{Event: Export.New("", "fail")})
		drain := func(exports work) {
			for range 2 {
				_, err := rheo.NewConsumer(m.Stream().Group("workers"), m.route(exports, needAll), nil).Drain(b.t.Context())
				must(b.t, err)
			}
		}
		drain(doAsTold)
		expect(b.t, m.job(last).Status, jobs.Failed)
		m.retry(withIDs(members[0], members[1], last))
		drain(new(workLog).workFor(time.Millisecond, nil))
		expect(b.t, m.job(last).Result, "{Succeeded:2 Failed:0 Cancelled:0 Unfinished:0}")
	})
}

// requestTracer adds the name of the context's request to events.
type requestTracer struct{}

type requestKey struct{}

func (requestTracer) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (requestTracer) End(context.Context, observe.Operation, observe.Result)         {}
func (requestTracer) Notice(context.Context, observe.Notice)                         {}

func (requestTracer) Inject(ctx context.Context) map[string]string {
	request, _ := ctx.Value(requestKey{}).(string)
	return map[string]string{"trace": "of " + request}
}

func TestLastJobKeepsTheTraceOfItsRequest(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		a := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Observer: requestTracer{}}))
		queue, err := jobs.Open(b.t.Context(), a.Stream().Client(), rheo.NewTransactor(a.db, a.db.BeginTx, nil), "mail", nil)
		must(b.t, err)
		m := &mailer{t: b.t, Table: queue}
		request := context.WithValue(b.t.Context(), requestKey{}, "the request")
		last, _, err := m.InsertBatch(request, []jobs.Request{{Event: Export.New("", "")}}, Import.New("", ""))
		must(b.t, err)
		m.drain(routePlainly(succeed, func(ctx context.Context, d *rheo.Delivery, _ string) error {
			jobs.SetResult(ctx, d.Metadata["trace"])
			return nil
		}), nil)
		expect(b.t, m.job(last).Result, "of the request")
	})
}

func TestChecksOfABatchCostLittle(t *testing.T) {
	onTracedPostgres(t, func(b *testbed, log *statementLog) {
		t := b.t
		queue, err := jobs.Open(t.Context(), b.Stream().Client(), rheo.NewTransactor(b.db, b.db.BeginTx, nil), "mail", nil)
		must(t, err)
		m := &mailer{t: t, Table: queue}
		failing := slices.Repeat([]jobs.Request{{Event: Export.New("", "fail")}}, 300)
		last, members := m.addBatch(Import.New("", ""), append(failing, tomorrow(""))...)
		handler := routePlainly(doAsTold, keepCounts)
		m.drain(handler, &rheo.ConsumerOptions{IgnoreOutages: true})
		const searchForMember = `m\.batch_id = w\.id`
		expect(t, log.count(searchForMember) > 0, true)

		log.reset()
		m.drain(handler, nil)
		expect(t, log.count(searchForMember), 0)

		m.cancel(members[300])
		log.reset()
		m.drain(handler, nil)
		expect(t, m.job(last).Result, "{Succeeded:0 Failed:300 Cancelled:1 Unfinished:0}")
		expect(t, log.count(`d\.attempts, d\.reason`), 0) // no dead letter was read
	})
}
