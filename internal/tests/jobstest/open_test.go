package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheotest"
)

// A mailer is one process with the queue "mail" from jobs.Open.
type mailer struct {
	*jobs.Table[*sql.Tx]
	t      *testing.T
	client *rheo.Client
	txs    rheo.Transactor[*sql.Tx]
}

func (b *testbed) openMailer(priorities ...jobs.Priority) *mailer {
	b.t.Helper()
	a := b.openApp()
	m := &mailer{t: b.t, client: a.group.Stream().Client(), txs: rheo.NewTransactor(a.db, a.db.BeginTx, nil)}
	var err error
	m.Table, err = jobs.Open(b.t.Context(), m.client, m.txs, "mail", &jobs.Options{Priorities: priorities})
	must(b.t, err)
	return m
}

func (m *mailer) route(exports, imports work) rheo.Handler {
	return rheo.Route(jobs.Handle(m.Table, Export, exports, rheo.Policy{}), jobs.Handle(m.Table, Import, imports, rheo.Policy{}))
}

func (m *mailer) start(handler rheo.Handler, options *rheo.ConsumerOptions) (stop func()) {
	return (&testbed{t: m.t}).run(&app{table: m.Table}, handler, options)
}

func (m *mailer) drain(handler rheo.Handler, options *rheo.ConsumerOptions) rheo.DrainResult {
	m.t.Helper()
	result, err := m.NewConsumer(handler, options).Drain(m.t.Context())
	must(m.t, err)
	return result
}

func (m *mailer) add(event rheo.Event) (id string) {
	m.t.Helper()
	id, _, err := m.Insert(m.t.Context(), event, 0)
	must(m.t, err)
	return id
}

func (m *mailer) job(id string) jobs.Job {
	m.t.Helper()
	job, err := m.Get(m.t.Context(), id)
	must(m.t, err)
	return job
}

func (m *mailer) awaitStatus(id string, want jobs.Status) jobs.Job {
	m.t.Helper()
	waitFor(m.t, string(want), func() string { return string(m.job(id).Status) })
	return m.job(id)
}

func (m *mailer) configure(stream string, config *rheo.GroupConfig) *rheo.Group {
	m.t.Helper()
	group, err := m.client.Stream(stream).EnsureGroup(m.t.Context(), "workers", config)
	must(m.t, err)
	return group
}

// inFakeTime runs a test on SQLite, where time passes only while all goroutines are waiting.
func inFakeTime(t *testing.T, test func(*testbed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(newTestbed(t, "sqlite")) })
}

// passTime works only within inFakeTime.
func passTime(duration time.Duration) {
	time.Sleep(duration)
	synctest.Wait()
}

// takeTime is like passTime, for a handler.
func takeTime(duration time.Duration) { time.Sleep(duration) }

func reject(context.Context, *rheo.Delivery, string) error { return rheo.Reject(errBusy) }

func TestOpenCreatesWhatIsMissingAndChangesNothingElse(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		describe := func(m *mailer, name string) string {
			stream, err := m.client.Stream(name).Info(t.Context())
			must(t, err)
			group, err := m.client.Stream(name).Group("workers").Info(t.Context())
			must(t, err)
			return fmt.Sprint(stream.Config.MaxAge, " ", group.Config.Ordering, " ", group.Config.MaxAttempts)
		}
		m := b.openMailer()
		expect(t, describe(m, "mail"), "168h0m0s none 25")
		_, err := m.client.Stream("mail:low").Info(t.Context())
		expectError(t, err, rheo.ErrNotFound, "does not exist")

		_, err = m.client.EnsureStream(t.Context(), "mail", &rheo.StreamConfig{MaxAge: time.Hour, Revision: 1})
		must(t, err)
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 3})
		m = b.openMailer(jobs.Low)
		expect(t, describe(m, "mail"), "1h0m0s none 3")
		expect(t, describe(m, "mail:low"), "1h0m0s none 3")
	})
}

func TestOpenKeepsTheGroupOfAQueueFromNew(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		old := b.newQueue("mail", "senders", nil, nil, nil)
		old.insert(Export.New("", ""), 0)
		_, err := old.NewConsumer(rheo.Route(old.handle(Export, succeed, rheo.Policy{})), nil).Drain(b.t.Context())
		must(b.t, err)
		m := b.openMailer(jobs.High)
		m.add(jobs.WithPriority(Export.New("", ""), jobs.High))
		expect(b.t, m.drain(m.route(succeed, succeed), nil).Finished, 1)
	})
}

func TestOpenMistakes(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.Low)
		open := func(client *rheo.Client, name string, priorities ...jobs.Priority) error {
			_, err := jobs.Open(t.Context(), client, m.txs, name, &jobs.Options{Priorities: priorities})
			return err
		}
		expectError(t, open(nil, "mail"), rheo.ErrInvalid, "nil")
		expectError(t, open(rheotest.New(t), "mail"), rheo.ErrUnsupported, "pgstore")
		expectError(t, open(m.client, ""), rheo.ErrInvalid, "name")
		expectError(t, open(m.client, "mail", "urgent"), rheo.ErrInvalid, "jobs.High")
		expectError(t, open(m.client, "mail:low"), rheo.ErrInvalid, `the queue "mail"`)
		b.newQueue("mail:high", "workers", nil, nil, nil)
		expectError(t, open(m.client, "mail", jobs.High), rheo.ErrConflict, "a queue of its own")
		b.newQueue("two", "first", nil, nil, nil)
		b.newQueue("two", "second", nil, nil, nil)
		expectError(t, open(m.client, "two"), rheo.ErrConflict, "jobs.New")
		_, err := b.openQueue(t.Context(), b.group, &jobs.Options{Priorities: []jobs.Priority{jobs.Low}})
		expectError(t, err, rheo.ErrInvalid, "jobs.Open")
		_, _, err = m.Insert(t.Context(), jobs.WithPriority(Export.New("", ""), jobs.High), 0)
		expectError(t, err, rheo.ErrInvalid, "Options.Priorities")
		m.Repeat("", rheo.Every(time.Hour), Export.New("", ""))
		expectError(t, m.Run(t.Context(), m.route(succeed, succeed), nil), rheo.ErrInvalid, "name")
	})
}

func TestPoliciesRaiseTheLimitsOnlyForTheirOwnTypes(t *testing.T) {
	tier.SlowWithRace(t)
	for _, c := range []struct{ group, policy, others int }{{0, 30, 25}, {3, 5, 3}} {
		inFakeTime(t, func(b *testbed) {
			m := b.openMailer(jobs.Low)
			for _, stream := range []string{"mail", "mail:low"} {
				m.configure(stream, &rheo.GroupConfig{MaxAttempts: c.group, MaxRetryDelay: time.Second})
			}
			timeouts := make(chan time.Duration, 1)
			failOnTimeout := func(ctx context.Context, d *rheo.Delivery, _ string) error {
				if d.Attempt == 1 {
					start := time.Now()
					<-ctx.Done()
					timeouts <- time.Since(start)
				}
				return errBusy
			}
			options := &rheo.ConsumerOptions{HandlerTimeout: 10 * time.Second, IgnoreOutages: true}
			m.start(rheo.Route(
				jobs.Handle(m.Table, Export, failOnTimeout, rheo.Policy{MaxAttempts: c.policy, Timeout: 30 * time.Second}),
				jobs.Handle(m.Table, Import, failOnTimeout, rheo.Policy{}),
			), options)
			describe := func(event rheo.Event) string {
				return fmt.Sprint(m.awaitStatus(m.add(event), jobs.Failed).Attempt, " ", receive(b.t, timeouts))
			}
			expect(b.t, describe(jobs.WithPriority(Export.New("", ""), jobs.Low)), fmt.Sprint(c.policy, " 30s"))
			expect(b.t, describe(Import.New("", "")), fmt.Sprint(c.others, " 10s"))
			expect(b.t, options.HandlerTimeout, 10*time.Second)
		})
	}
}

func TestOtherTypesKeepTheirAttemptsAcrossDeploys(t *testing.T) {
	tier.SlowWithRace(t)
	for _, c := range []struct {
		group    int
		policies []int
	}{{30, []int{30}}, {3, []int{10, 10}}, {3, []int{8, 5, 12}}, {3, []int{-1, 0}}} {
		inFakeTime(t, func(b *testbed) {
			b.openMailer().configure("mail", &rheo.GroupConfig{MaxAttempts: c.group, MaxRetryDelay: time.Second})
			fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
			for _, attempts := range c.policies {
				m := b.openMailer(jobs.Low)
				stop := m.start(rheo.Route(
					jobs.Handle(m.Table, Export, fail, rheo.Policy{MaxAttempts: attempts}), jobs.Handle(m.Table, Import, fail, rheo.Policy{}),
				), &rheo.ConsumerOptions{IgnoreOutages: true})
				expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, c.group)
				stop()
			}
			m := b.openMailer(jobs.High)
			m.start(m.route(fail, fail), &rheo.ConsumerOptions{IgnoreOutages: true})
			expect(b.t, m.awaitStatus(m.add(jobs.WithPriority(Import.New("", ""), jobs.High)), jobs.Failed).Attempt, c.group)
		})
	}
}

func TestLongPolicyLeavesHangingHandlersOfOtherTypesTheirTimeout(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		mayEnd := make(chan struct{})
		defer close(mayEnd)
		hangOnce := func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt == 1 {
				<-mayEnd
			}
			return nil
		}
		m.start(rheo.Route(
			jobs.Handle(m.Table, Export, new(workLog).workFor(time.Minute, nil), rheo.Policy{Timeout: -1}),
			jobs.Handle(m.Table, Import, hangOnce, rheo.Policy{}),
		), &rheo.ConsumerOptions{HandlerTimeout: time.Second})
		hanging := m.add(Import.New("", ""))
		long := m.add(Export.New("", ""))
		passTime(30 * time.Second)
		expect(b.t, fmt.Sprint(m.job(hanging).Status, " ", m.job(long).Status), "succeeded running")
	})
}

func TestPolicyLeavesTheSettingsOfItsGroupAlone(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 2, MaxRetryDelay: time.Second})
		fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
		m.start(rheo.Route(Export.Handle(fail).With(rheo.Policy{MaxAttempts: 5})), &rheo.ConsumerOptions{IgnoreOutages: true})
		expect(b.t, m.awaitStatus(m.add(Export.New("", "")), jobs.Failed).Attempt, 5)
		undecodable := rheo.NewType[int](Export.Name()).New("", 7)
		expect(b.t, m.awaitStatus(m.add(undecodable), jobs.Failed).Attempt, 2)
		info, err := m.Stream().Group("workers").Info(b.t.Context())
		must(b.t, err)
		expect(b.t, info.Config.MaxAttempts, 2)
	})
}

func TestRunAddsPeriodicJobs(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		var exports, imports atomic.Int64
		for range 2 {
			m := b.openMailer(jobs.Low)
			m.Repeat("export", rheo.Every(10*time.Second), Export.New("", ""))
			m.start(m.route(func(context.Context, *rheo.Delivery, string) error {
				exports.Add(1)
				return nil
			}, func(_ context.Context, d *rheo.Delivery, _ string) error {
				expect(b.t, d.Stream, "mail:low")
				imports.Add(1)
				return nil
			}), nil)
			synctest.Wait()
			m.Repeat("late", rheo.Every(20*time.Second), jobs.WithPriority(Import.New("", ""), jobs.Low))
		}
		passTime(65 * time.Second)
		expect(b.t, fmt.Sprint(exports.Load(), imports.Load()), "6 3")
	})
}

func TestInsertForATime(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		at := time.Now().Add(30 * time.Second).UTC()
		later, _, err := m.InsertAt(b.t.Context(), Export.New("", ""), at)
		must(b.t, err)
		var past string
		must(b.t, m.txs.Run(b.t.Context(), func(tx *sql.Tx) (err error) {
			past, _, err = m.InsertAtTx(b.t.Context(), tx, Export.New("", ""), at.Add(-time.Hour))
			return err
		}))
		m.start(m.route(succeed, succeed), nil)
		expect(b.t, m.awaitStatus(past, jobs.Succeeded).UpdatedAt.Before(at), true)
		job := m.awaitStatus(later, jobs.Succeeded)
		expect(b.t, job.RunAt, at)
		expect(b.t, job.UpdatedAt.Before(at), false)
	})
}

func TestHandlerIsTestedWithoutADatabase(t *testing.T) {
	count := func(ctx context.Context, d *rheo.Delivery, _ string) error {
		jobs.SetProgress(ctx, "counting")
		jobs.SetResult(ctx, fmt.Sprint(jobs.BatchOf(d.Event)))
		return nil
	}
	event := jobs.WithBatch(Export.New("", ""), jobs.Batch{Succeeded: 3, Failed: 2, Cancelled: 1})
	for _, handler := range []rheo.TypeHandler{Export.Handle(count), jobs.Handle((*jobs.Table[*sql.Tx])(nil), Export, count, rheo.Policy{})} {
		result := rheotest.Handle(t, rheo.Route(handler), event)
		expect(t, fmt.Sprint(result, ", ", result.JobResult, ", ", result.JobProgress), "acknowledge, {3 2 1 0}, counting")
	}
}

// An insert, a start and a save. The statements that follow timers are left out.
func TestPlainJobCostsThreeStatements(t *testing.T) {
	onTracedPostgres(t, func(b *testbed, log *statementLog) {
		opened, err := jobs.Open(b.t.Context(), b.group.Stream().Client(), rheo.NewTransactor(b.db, b.db.BeginTx, nil), "mail", nil)
		must(b.t, err)
		measure := func(queue table, handler rheo.TypeHandler) int {
			stop := b.run(&app{table: queue}, rheo.Route(handler), nil)
			defer stop()
			log.reset()
			for range 10 {
				_, _, err := queue.Insert(b.t.Context(), Export.New("", ""), 0)
				must(b.t, err)
				must(b.t, queue.Stream().Group("workers").WaitFor(b.t.Context(), rheo.End))
			}
			return log.count(`rheo_jobs`) - log.count(`ORDER BY run_at, id|ORDER BY updated_at|`+pollForCancel)
		}
		expect(b.t, measure(b.table, b.handle(Export, succeed, rheo.Policy{})), 30)
		expect(b.t, measure(opened, jobs.Handle(opened, Export, succeed, rheo.Policy{})), 30)
	})
}
