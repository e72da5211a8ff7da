package jobstest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// dyingStore ends its process's work just before or after a change of a group.
type dyingStore struct {
	*sqlitestore.Store
	die          context.CancelFunc
	isAfterWrite bool
}

func (s *dyingStore) EnsureGroup(ctx context.Context, stream, name string, config rheo.GroupConfig, after []int64) (err error) {
	if s.isAfterWrite {
		err = s.Store.EnsureGroup(ctx, stream, name, config, after)
	}
	s.die()
	return cmp.Or(err, context.Canceled)
}

func (b *testbed) dieWhileRaising(attempts int, isAfterWrite bool) {
	ctx, die := context.WithCancel(b.t.Context())
	defer die()
	store := &dyingStore{Store: sqlitestore.New(b.db, &sqlitestore.Options{Logger: quiet}), die: die, isAfterWrite: isAfterWrite}
	defer store.Close()
	table, err := jobs.Open(ctx, rheo.New(store, &rheo.Options{Logger: quiet}), rheo.NewTransactor(b.db, b.db.BeginTx, nil), "mail", nil)
	must(b.t, err)
	must(b.t, table.Run(ctx, rheo.Route(jobs.Handle(table, Export, succeed, rheo.Policy{MaxAttempts: attempts})), nil))
}

func TestCrashWhileRaisingAttemptsKeepsTheFormerLimit(t *testing.T) {
	tier.SlowWithRace(t)
	// These are the policies of the version before the crash, of the one that crashes, and of the next.
	for _, c := range []struct{ before, dying, next int }{{5, 8, 8}, {5, 8, 5}, {5, 8, 0}, {5, -1, 10}, {0, 8, 8}} {
		for _, isAfterWrite := range []bool{false, true} {
			t.Run(fmt.Sprint(c, isAfterWrite), func(t *testing.T) {
				inFakeTime(t, func(b *testbed) {
					b.openMailer().configure("mail", &rheo.GroupConfig{MaxAttempts: 3, MaxRetryDelay: time.Second})
					fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
					start := func(m *mailer, attempts int) (stop func()) {
						return m.start(rheo.Route(
							jobs.Handle(m.Table, Export, fail, rheo.Policy{MaxAttempts: attempts}), jobs.Handle(m.Table, Import, fail, rheo.Policy{}),
						), &rheo.ConsumerOptions{IgnoreOutages: true})
					}
					expectAttempts := func(m *mailer, event rheo.Event, want int) {
						b.t.Helper()
						expect(b.t, m.awaitStatus(m.add(event), jobs.Failed).Attempt, want)
					}
					m := b.openMailer()
					stop := start(m, c.before)
					expectAttempts(m, Import.New("", ""), 3)
					stop()
					b.dieWhileRaising(c.dying, isAfterWrite)

					m = b.openMailer(jobs.Low)
					start(m, c.next)
					expectAttempts(m, Import.New("", ""), 3)
					expectAttempts(m, jobs.WithPriority(Import.New("", ""), jobs.Low), 3)
					expectAttempts(m, Export.New("", ""), max(c.next, 3))

					m.configure("mail", &rheo.GroupConfig{MaxAttempts: 12}) // nobody may mistake this for the interrupted raise
					passTime(2 * time.Minute)
					expectAttempts(m, Import.New("", ""), 12)
				})
			})
		}
	}
}

// The next version has no policy, and its start sets the group's own limit again.
func TestInterruptedRaiseThatIsNoLongerNeeded(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		config := &rheo.GroupConfig{MaxAttempts: 3, MaxRetryDelay: time.Second}
		m.configure("mail", config)
		b.dieWhileRaising(5, true)
		b.dieWhileRaising(8, false)
		m.configure("mail", config)
		fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
		m.start(m.route(fail, fail), &rheo.ConsumerOptions{IgnoreOutages: true})
		expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 3)
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 12})
		passTime(2 * time.Minute)
		expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 12)
	})
}

func TestRaisedAttemptsEndWithTheirPolicy(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		ctx := b.t.Context()
		m := b.openMailer()
		own := &rheo.GroupConfig{MaxAttempts: 2}
		m.configure("mail", own)
		m.drain(rheo.Route(jobs.Handle(m.Table, Export, succeed, rheo.Policy{MaxAttempts: 20})), nil)

		var err error
		m.Table, err = jobs.New(ctx, m.configure("mail", own), m.txs, nil)
		must(b.t, err)
		id := m.add(Export.New("", ""))
		stop := m.start(m.route(new(workLog).workFor(0, context.DeadlineExceeded), succeed), &rheo.ConsumerOptions{IgnoreOutages: true})
		passTime(time.Minute)
		expect(b.t, fmt.Sprint(m.job(id).Status, " ", m.job(id).Attempt), "failed 2")
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 3})
		passTime(time.Minute)
		id = m.add(Export.New("", ""))
		passTime(time.Minute)
		stop()
		expect(b.t, fmt.Sprint(m.job(id).Status, " ", m.job(id).Attempt), "failed 3")
		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 20})

		store := sqlitestore.New(b.db, &sqlitestore.Options{Logger: quiet})
		defer store.Close()
		operator := rheo.New(store, &rheo.Options{Logger: quiet, IsOperator: true})
		_, err = operator.Stream("mail").EnsureGroup(ctx, "workers", own)
		must(b.t, err)
		info, err := m.configure("mail", own).Info(ctx)
		must(b.t, err)
		expect(b.t, info.Config.MaxAttempts, 2)
	})
}

func TestChoosingTheRaisedLimitAppliesItToAllTypes(t *testing.T) {
	for _, c := range []struct{ revision, want int }{{0, 8}, {3, 8}, {2, 3}, {1, 3}} {
		t.Run(fmt.Sprint("revision ", c.revision), func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				m := b.openMailer()
				m.configure("mail", &rheo.GroupConfig{MaxAttempts: 3, MaxRetryDelay: time.Second, Revision: 2})
				fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
				m.start(rheo.Route(
					jobs.Handle(m.Table, Export, fail, rheo.Policy{MaxAttempts: 8}), jobs.Handle(m.Table, Import, fail, rheo.Policy{}),
				), &rheo.ConsumerOptions{IgnoreOutages: true})
				expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 3)

				m.configure("mail", &rheo.GroupConfig{MaxAttempts: 8, Revision: c.revision})
				passTime(2 * time.Minute)
				expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, c.want)
			})
		})
	}
}

func TestQueueFromNewNoticesThatTheRaisedLimitWasChosen(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		own := &rheo.GroupConfig{MaxAttempts: 3, MaxRetryDelay: time.Second}
		m.configure("mail", own)
		m.drain(rheo.Route(jobs.Handle(m.Table, Export, succeed, rheo.Policy{MaxAttempts: 8})), nil)
		var err error
		m.Table, err = jobs.New(b.t.Context(), m.configure("mail", own), m.txs, nil)
		must(b.t, err)
		fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
		m.start(m.route(fail, fail), &rheo.ConsumerOptions{IgnoreOutages: true})
		expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 3)

		m.configure("mail", &rheo.GroupConfig{MaxAttempts: 8})
		passTime(2 * time.Minute)
		expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 8)
	})
}

func TestRefusedChangeKeepsTheFormerLimit(t *testing.T) {
	for _, stream := range []string{"mail", "mail:high"} {
		t.Run(stream, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				b.openMailer().configure("mail", &rheo.GroupConfig{MaxAttempts: 3, MaxRetryDelay: time.Second})
				m := b.openMailer(jobs.High)
				m.drain(rheo.Route(jobs.Handle(m.Table, Export, succeed, rheo.Policy{MaxAttempts: 8})), nil)
				group := m.Stream().Client().Stream(stream).Group("workers")
				_, err := group.Stream().EnsureGroup(b.t.Context(), "workers", &rheo.GroupConfig{MaxAttempts: 8, Ordering: rheo.OrderingKey})
				expect(b.t, errors.Is(err, rheo.ErrConflict), true)

				m.Table, err = jobs.New(b.t.Context(), group, m.txs, nil)
				must(b.t, err)
				fail := func(context.Context, *rheo.Delivery, string) error { return errBusy }
				m.start(m.route(fail, fail), &rheo.ConsumerOptions{IgnoreOutages: true})
				expect(b.t, m.awaitStatus(m.add(Import.New("", "")), jobs.Failed).Attempt, 3)
			})
		})
	}
}

// cancellingStore cancels the caller's context once a group's change has succeeded.
type cancellingStore struct {
	*sqlitestore.Store
	cancel context.CancelFunc
}

func (s *cancellingStore) EnsureGroup(ctx context.Context, stream, name string, config rheo.GroupConfig, after []int64) error {
	defer s.cancel()
	return s.Store.EnsureGroup(ctx, stream, name, config, after)
}

func TestInterruptedChoiceOfTheRaisedLimitIsAmbiguous(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		m.drain(rheo.Route(jobs.Handle(m.Table, Export, succeed, rheo.Policy{MaxAttempts: 40})), nil)
		ctx, cancel := context.WithCancel(b.t.Context())
		defer cancel()
		store := &cancellingStore{Store: sqlitestore.New(b.db, &sqlitestore.Options{Logger: quiet}), cancel: cancel}
		defer store.Close()
		mail := rheo.New(store, &rheo.Options{Logger: quiet}).Stream("mail")
		_, err := mail.EnsureGroup(ctx, "workers", &rheo.GroupConfig{MaxAttempts: 40, Revision: 1})
		expect(b.t, errors.Is(err, rheo.ErrAmbiguous), true)
	})
}
