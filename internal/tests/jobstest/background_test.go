package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// openTenant opens another queue on m's client.
func (m *mailer) openTenant(name, table string) *mailer {
	m.t.Helper()
	_, err := m.client.EnsureStream(m.t.Context(), name, &rheo.StreamConfig{MaxAge: time.Second})
	must(m.t, err)
	tenant := *m
	tenant.Table, err = jobs.Open(m.t.Context(), m.client, m.txs, name, &jobs.Options{Table: table, Priorities: []jobs.Priority{jobs.High, jobs.Low}})
	must(m.t, err)
	return &tenant
}

func (m *mailer) addCopies(count int, event rheo.Event) (ids []string) {
	m.t.Helper()
	inserted, err := m.InsertMany(m.t.Context(), slices.Repeat([]jobs.Request{{Event: event}}, count))
	must(m.t, err)
	for _, job := range inserted {
		ids = append(ids, job.ID)
	}
	return ids
}

func (m *mailer) discard(id string) {
	m.t.Helper()
	group := m.Stream().Group("workers")
	letters, err := rheo.Collect(group.DeadLetters(m.t.Context(), rheo.Filter{IDs: []string{id}}))
	must(m.t, err)
	_, err = group.Discard(m.t.Context(), letters...)
	must(m.t, err)
}

// openLogged is like openMailer on SQLite, and logs the statements that its process sends.
func (b *testbed) openLogged() (*mailer, *statementLog) {
	b.t.Helper()
	connector := &loggingConnector{driver: b.db.Driver(), url: b.url + sqliteOptions}
	db := sql.OpenDB(connector)
	store := newStore(b.url, db)
	b.t.Cleanup(func() {
		must(b.t, store.Close())
		must(b.t, db.Close())
	})
	return &mailer{t: b.t, client: rheo.New(store, &rheo.Options{Logger: quiet}), txs: rheo.NewTransactor(db, db.BeginTx, nil)}, &connector.log
}

func TestIdleQueuesCostAboutAsMuchAsTheirStreams(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		const tenants = 8
		m, statements := b.openLogged()
		measure := func(consumers []*rheo.Consumer) int {
			ctx, stop := context.WithCancel(b.t.Context())
			ended := make(chan error)
			go func() { ended <- rheo.RunAll(ctx, consumers...) }()
			passTime(25 * time.Second)
			statements.reset()
			passTime(20 * time.Second)
			count := statements.count("")
			stop()
			must(b.t, <-ended)
			return count
		}
		handler := rheo.Route(Export.Handle(succeed), Import.Handle(reject))
		var queues, plain []*rheo.Consumer
		for i := range tenants {
			name := fmt.Sprint("tenant-", i)
			tenant := m.openTenant(name, fmt.Sprint("jobs_", i%2))
			tenant.add(Import.New("", ""))
			tenant.Repeat("nightly", rheo.Every(24*time.Hour), Export.New("", ""))
			if i%2 == 0 {
				tenant.addBatch(Export.New("", ""), jobs.Request{Event: Export.New("", "")}, tomorrow(""))
			}
			tenant.drain(handler, nil)
			queues = append(queues, tenant.NewConsumer(handler, nil))
			for _, stream := range []string{name, name + ":high", name + ":low"} {
				plain = append(plain, rheo.NewConsumer(m.client.Stream(stream).Group("workers"), handler, nil))
			}
		}
		ofStreams := measure(plain)
		ofQueues := measure(queues)
		b.t.Logf("%d statements for the streams, and %d for the queues", ofStreams, ofQueues)
		if ofQueues > ofStreams+200 {
			b.t.Errorf("in 20 seconds, the queues have sent %d statements and their streams %d", ofQueues, ofStreams)
		}
	})
}

func TestJobThatAwaitsItsRetryIsCheckedOnlyAfterAChange(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m, statements := b.openLogged()
		failForLong := func(context.Context, *rheo.Delivery, string) error { return rheo.RetryAfter(time.Hour, errBusy) }
		var tenant *mailer
		var id string
		countRounds := func(from, to int) int {
			for i := from; i < to; i++ {
				tenant = m.openTenant(fmt.Sprint("tenant-", i), "")
				id = tenant.add(Export.New("", ""))
				tenant.start(m.route(failForLong, succeed), nil)
			}
			passTime(40 * time.Second)
			statements.reset()
			passTime(20 * time.Second)
			return statements.count("rheo_jobs")
		}
		expect(b.t, countRounds(0, 1), countRounds(1, 5))
		must(b.t, tenant.Stream().Group("workers").Seek(b.t.Context(), rheo.End))
		passTime(11 * time.Second)
		expect(b.t, tenant.job(id).Status, jobs.Failed)
	})
}

func TestSweepReturnsToAJobBeforeItsCursor(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		failOnce := func(_ context.Context, d *rheo.Delivery, _ string) error {
			switch {
			case d.Key == "lost":
				return rheo.RetryAfter(time.Hour, errBusy)
			case d.Attempt == 1:
				return rheo.RetryAfter(33*time.Second, errBusy)
			}
			return nil
		}
		lost := m.add(Export.New("lost", ""))
		passTime(time.Millisecond)
		m.addCopies(220, Export.New("", ""))
		m.start(m.route(failOnce, succeed), &rheo.ConsumerOptions{IgnoreOutages: true})
		passTime(36 * time.Second)
		must(b.t, m.Stream().Group("workers").Seek(b.t.Context(), rheo.End))
		passTime(20 * time.Second)
		expect(b.t, m.job(lost).Status, jobs.Failed)
	})
}

func TestLoopsServeExactlyTheRunningQueues(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		handler := m.route(succeed, succeed)
		first := m.openTenant("first", "")
		second := m.openTenant("second", "")
		loseJob := func(tenant *mailer) string {
			group := tenant.Stream().Group("workers")
			must(b.t, group.Pause(b.t.Context(), "test", time.Time{}))
			id := tenant.add(Export.New("", ""))
			must(b.t, group.Seek(b.t.Context(), rheo.End))
			return id
		}
		stopFirst := first.start(handler, nil)
		passTime(3 * time.Second)
		stopSecond := second.start(handler, nil)
		stopFirst()
		ofFirst := loseJob(first)
		ofSecond := loseJob(second)
		passTime(21 * time.Second)
		expect(b.t, first.job(ofFirst).Status, jobs.Queued)
		expect(b.t, second.job(ofSecond).Status, jobs.Failed)

		for range 2 { // a newcomer waits for no interval, whether or not the loops are running
			stopFirst = first.start(handler, nil)
			passTime(time.Second)
			expect(b.t, first.job(ofFirst).Status, jobs.Failed)
			stopFirst()
			stopSecond()
			ofFirst = loseJob(first)
			passTime(12 * time.Second)
		}
	})
}

func TestJobsThatMustStayHoldUpNoOtherQueuesRemoval(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		var tenant *mailer
		var failed string
		for i := range 4 {
			tenant = m.openTenant(fmt.Sprint("tenant-", i), "")
			failed = tenant.add(Import.New("", ""))
			tenant.start(m.route(succeed, reject), nil)
		}
		passTime(90 * time.Second)
		tenant.discard(failed)
		passTime(81 * time.Second)
		expect(b.t, tenant.exists(failed), false)
		expect(b.t, b.count("rheo_jobs"), 3)
	})
}

func TestJobThatOutlastsItsEventIsRemovedPromptly(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		succeedLate := func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt == 1 && d.Key == "" {
				return rheo.RetryAfter(300*time.Second, errBusy)
			}
			return nil
		}
		for i := range 4 {
			tenant := m.openTenant(fmt.Sprint("tenant-", i), "")
			tenant.add(Import.New("", ""))
			tenant.add(Export.New("", ""))
			tenant.addCopies(30, Export.New("quick", "")) // the log is trimmed only if few of its events are unfinished
			tenant.start(m.route(succeedLate, reject), nil)
		}
		passTime(315 * time.Second)
		expect(b.t, b.count("rheo_jobs"), 4)
	})
}

func TestRemovalGetsPastTheMembersOfAFailedBatch(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer().openTenant("tenant", "")
		succeedSlowly := func(context.Context, *rheo.Delivery, string) error {
			takeTime(time.Millisecond) // or all jobs would finish at the same time
			return nil
		}
		last, _ := m.addBatch(Import.New("", ""), slices.Repeat([]jobs.Request{{Event: Export.New("", "")}}, 850)...)
		m.drain(m.route(succeedSlowly, reject), nil)
		passTime(time.Second)
		later := m.addCopies(30, Export.New("", ""))[0]
		m.drain(m.route(succeed, reject), nil)
		passTime(2 * time.Second)
		_, err := m.Stream().Trim(b.t.Context())
		must(b.t, err)
		m.start(m.route(succeed, reject), nil)
		passTime(52 * time.Second)
		expect(b.t, fmt.Sprint(m.job(last).Status, " ", m.exists(later), " ", b.count("rheo_jobs")), "failed false 851")
	})
}

func TestDrainLooksPastOldFailedJobsOnlyIfItHasAReason(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		logged, statements := b.openLogged()
		m := logged.openTenant("mail", "")
		rejectSlowly := func(ctx context.Context, d *rheo.Delivery, args string) error {
			takeTime(time.Millisecond) // or all jobs would fail at the same time
			return reject(ctx, d, args)
		}
		countDrain := func() int {
			statements.reset()
			m.drain(m.route(succeed, rejectSlowly), nil)
			return statements.count("rheo_jobs")
		}
		fail := func(count int) []string {
			ids := m.addCopies(count, Import.New("", ""))
			countDrain()
			passTime(2 * time.Second)
			countDrain()
			return ids
		}
		passTime(time.Minute) // fake time starts on the hour
		fail(1)
		few := countDrain()
		expect(b.t, statements.count(`count\(\*\) FROM "rheo_events"`), 0) // which a check of all retained copies begins with
		ids := fail(650)
		if many := countDrain(); many > few {
			b.t.Errorf("an empty drain sends %d statements with one failed job, and %d with 651", few, many)
		}

		passTime(time.Minute)
		m.discard(ids[300])
		passTime(time.Minute)
		afterDiscard := countDrain()
		expect(b.t, m.exists(ids[300]), false)
		if afterwards := countDrain(); afterwards >= afterDiscard-2 {
			b.t.Errorf("after a discard, the first drain sends %d statements and the second %d", afterDiscard, afterwards)
		}

		young := m.add(Import.New("", ""))
		countDrain()
		m.discard(young)
		countDrain()
		expect(b.t, m.exists(young), true)
		passTime(time.Hour)
		countDrain()
		expect(b.t, m.exists(young), false)
	})
}

func TestCleanUpRemovesTheKeysOfRolledBackJobs(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		ctx := b.t.Context()
		m := b.openMailer()
		insert := func(key string) *sql.Tx {
			tx, err := b.db.BeginTx(ctx, nil)
			must(b.t, err)
			_, _, err = m.InsertTx(ctx, tx, unique(key), time.Hour)
			must(b.t, err)
			return tx
		}
		must(b.t, insert("committed").Commit())
		open := insert("open")
		must(b.t, insert("before the drain").Rollback())
		m.drain(m.route(succeed, succeed), nil)
		expect(b.t, b.count("rheo_jobs_keys"), 2)
		must(b.t, open.Rollback())
		m.start(m.route(succeed, succeed), nil)
		waitFor(b.t, "1", func() string { return fmt.Sprint(b.count("rheo_jobs_keys")) })
	})
}

func TestRunFindsWorkInTheTable(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		m := b.openMailer()
		m.setMaxAge(time.Millisecond, "mail")
		old := m.add(Export.New("", ""))
		_, err := rheo.NewConsumer(m.Stream().Group("workers"), m.route(succeed, succeed), nil).Drain(b.t.Context())
		must(b.t, err)
		waitFor(b.t, "0", func() string {
			_, err := m.Stream().Trim(b.t.Context())
			must(b.t, err)
			info, err := m.Stream().Info(b.t.Context())
			must(b.t, err)
			return fmt.Sprint(info.Events)
		})
		other := m.openTenant("other", "")
		last, members := other.addBatch(Import.New("", ""), tomorrow(""))
		other.cancel(members[0])

		m.start(m.route(succeed, succeed), nil)
		other.start(m.route(succeed, reject), nil)
		other.awaitStatus(last, jobs.Failed)
		waitFor(b.t, "false", func() string { return fmt.Sprint(m.exists(old)) })
	})
}
