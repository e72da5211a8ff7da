package jobstest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store/memstore"
)

// A move copies the queue "mail" with package rheocopy. Each job's key says what has happened to it.
type move struct {
	*mailer
	source   *testbed
	from, to rheo.Store
	options  rheocopy.Options
}

func newMove(source *testbed, to rheo.Store, priorities ...jobs.Priority) *move {
	return &move{mailer: source.openMailer(priorities...), source: source, from: source.openStore(), to: to, options: rheocopy.Options{Logger: quiet}}
}

func (b *testbed) openStore() rheo.Store {
	store := newStore(b.url, b.db)
	b.t.Cleanup(func() { must(b.t, store.Close()) })
	return store
}

// newTarget returns a database in which no program has opened a queue.
func (b *testbed) newTarget() *testbed {
	target := newTestbed(b.t, b.kind)
	target.exec("DROP TABLE rheo_jobs")
	return target
}

func (m *move) copy(stream string) error {
	_, err := rheocopy.Copy(m.t.Context(), m.from, m.to, stream, &m.options)
	return err
}

func (m *move) compare(stream string) error {
	_, err := rheocopy.Compare(m.t.Context(), m.from, m.to, stream, &m.options)
	return err
}

func (m *move) finish(streams ...string) {
	m.t.Helper()
	for _, stream := range streams {
		must(m.t, m.copy(stream))
		must(m.t, m.compare(stream))
	}
}

func (m *move) cancel(keys ...string) {
	m.t.Helper()
	m.change(jobs.NewAdmin(m.client).PlanCancel, keys)
}

func (m *move) retry(keys ...string) {
	m.t.Helper()
	m.change(jobs.NewAdmin(m.client).PlanRetry, keys)
}

func (m *move) change(makePlan func(context.Context, jobs.Filter) (*jobs.Plan, error), keys []string) {
	m.t.Helper()
	plan, err := makePlan(m.t.Context(), jobs.Filter{Filter: rheo.Filter{Keys: keys}, Streams: []string{"mail"}})
	must(m.t, err)
	outcome, err := plan.Apply(m.t.Context())
	must(m.t, err)
	expect(m.t, outcome.Changed, len(keys))
}

func (m *move) addAll(delay time.Duration, keys ...string) {
	m.t.Helper()
	for _, key := range keys {
		_, _, err := m.Insert(m.t.Context(), Export.New(key, ""), delay)
		must(m.t, err)
	}
}

func (m *move) addAudit(filter rheo.Filter) {
	m.t.Helper()
	_, err := m.Stream().EnsureGroup(m.t.Context(), "audit", &rheo.GroupConfig{Filter: filter})
	must(m.t, err)
}

// makeDue appends the target's scheduled events, as if their time had come.
func (m *move) makeDue(name string) {
	m.t.Helper()
	stream := rheo.New(m.to, nil).Stream(name)
	scheduled, err := rheo.Collect(stream.Scheduled(m.t.Context(), rheo.Filter{}))
	must(m.t, err)
	for i := range scheduled {
		scheduled[i].At = time.Now().Add(-time.Hour)
	}
	if len(scheduled) > 0 {
		_, err = stream.Schedule(m.t.Context(), scheduled...)
		must(m.t, err)
	}
	_, err = stream.AppendDue(m.t.Context())
	must(m.t, err)
}

// drainKeys returns the sorted keys of the events that a consumer's handler has received.
func drainKeys(t *testing.T, newConsumer func(rheo.Handler, *rheo.ConsumerOptions) *rheo.Consumer) string {
	t.Helper()
	var mu sync.Mutex
	var keys []string
	_, err := newConsumer(func(_ context.Context, d *rheo.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		keys = append(keys, d.Key)
		return nil
	}, nil).Drain(t.Context())
	must(t, err)
	slices.Sort(keys)
	return strings.Join(keys, " ")
}

func (m *move) drainGroup(name string) string {
	m.t.Helper()
	group := rheo.New(m.to, nil).Stream("mail").Group(name)
	return drainKeys(m.t, func(h rheo.Handler, o *rheo.ConsumerOptions) *rheo.Consumer { return rheo.NewConsumer(group, h, o) })
}

// addEndedJobs adds a job for each way in which one can have ended while its group could still deliver its event. It
// returns their keys, and also adds the jobs "due" and "late", which must run.
func (m *move) addEndedJobs() (keys []string) {
	m.t.Helper()
	ctx := m.t.Context()
	m.configure("mail", &rheo.GroupConfig{MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour})
	m.addAll(0, "retrying", "dead", "running", "succeeded")
	m.drain(rheo.Route(Export.Handle(func(_ context.Context, d *rheo.Delivery, _ string) error {
		if d.Key == "dead" {
			return rheo.Reject(errBusy)
		}
		return errBusy
	})), nil)
	// This is what workers leave behind if they are killed.
	m.source.exec("UPDATE rheo_jobs SET status = job_key WHERE job_key IN ('running', 'succeeded')")
	m.source.exec("UPDATE rheo_jobs SET status = 'retrying' WHERE job_key = 'dead'")
	m.addAll(0, "queued", "due")
	_, err := m.Stream().Append(ctx, Export.New("appended", ""))
	must(m.t, err)
	m.addAll(time.Hour, "delayed", "late")
	_, err = m.Stream().Schedule(ctx, rheo.ScheduledEvent{Event: Export.New("scheduled", ""), At: time.Now().Add(time.Hour)})
	must(m.t, err)
	keys = []string{"retrying", "dead", "running", "queued", "appended", "delayed", "scheduled"}
	m.cancel(keys...)
	return append(keys, "succeeded")
}

func TestEndedJobsDoNotRunInACopy(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		target := b.newTarget()
		m := newMove(b, target.openStore())
		m.options.Partitions = 3
		m.addAudit(rheo.Filter{})
		all := append(m.addEndedJobs(), "due", "late")
		m.finish("mail", "mail")

		moved := target.openMailer()
		m.makeDue("mail")
		expect(t, drainKeys(t, moved.NewConsumer), "due late")
		info, err := moved.Stream().Group("workers").Info(t.Context())
		must(t, err)
		expect(t, info.Unfinished+info.DeadLetters, 0)
		slices.Sort(all)
		expect(t, m.drainGroup("audit"), strings.Join(all, " "))
	})
}

func TestEndedJobsDoNotRunInAStoreWithoutJobs(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := newMove(b, memstore.New(nil))
		m.addAudit(rheo.Filter{Types: []string{"import"}})
		m.addEndedJobs()
		m.finish("mail")
		m.makeDue("mail")
		expect(b.t, m.drainGroup("workers"), "due late")
	})
}

func TestCopyRefusesACancelledEventThatItCanNeitherDropNorSkip(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := newMove(b, memstore.New(nil))
		m.addAudit(rheo.Filter{})
		id, _, err := m.Insert(b.t.Context(), Export.New("delayed", ""), time.Hour)
		must(b.t, err)
		m.cancel("delayed")
		expectError(b.t, m.copy("mail"), rheo.ErrUnsupported, "remove the event")
		_, err = m.Stream().Cancel(b.t.Context(), "delayed", id)
		must(b.t, err)
		m.finish("mail")
	})
}

func TestLastChangeBeforeTheFinalCopyCounts(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		target := b.newTarget()
		m := newMove(b, target.openStore())
		m.addAudit(rheo.Filter{})
		m.addAll(0, "cancelled", "retried", "retried-late")
		m.addAll(time.Hour, "delayed-cancelled", "delayed-retried", "delayed-retried-late")
		m.cancel("retried", "delayed-retried", "retried-late", "delayed-retried-late")

		ctx, stop := context.WithCancel(t.Context())
		_, err := rheocopy.Follow(ctx, m.from, m.to, "mail", &rheocopy.Options{Progress: func(done, total int64) {
			if done == total {
				stop()
			}
		}})
		stop()
		must(t, err)
		m.retry("retried", "delayed-retried")
		m.options.Progress = func(int64, int64) {
			m.options.Progress = nil
			_, err := m.CancelKey(t.Context(), "cancelled")
			must(t, err)
		}
		expect(t, errors.Is(m.copy("mail"), rheocopy.ErrSourceChanged), true)
		m.finish("mail")

		m.cancel("delayed-cancelled")
		m.retry("delayed-retried-late")
		expectError(t, m.compare("mail"), rheo.ErrConflict, "scheduled events differ")
		m.finish("mail")
		m.retry("retried-late")
		expectError(t, m.compare("mail"), rheo.ErrConflict, `group "workers" differ`)
		m.finish("mail")

		m.makeDue("mail")
		expect(t, drainKeys(t, target.openMailer().NewConsumer), "delayed-retried delayed-retried-late retried retried-late")
	})
}

func TestCopyKeepsCancelledJobsFromAReplay(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		target := b.newTarget()
		m := newMove(b, target.openStore())
		m.addAll(0, "skipped")
		m.cancel("skipped")
		m.add(unique("twin"))
		_, err := m.Stream().Append(t.Context(), unique("duplicate"))
		must(t, err)
		_, _, err = m.Insert(t.Context(), unique("duplicate"), time.Hour)
		must(t, err)
		expect(t, drainKeys(t, m.NewConsumer), "twin")
		m.addAll(0, "queued")
		m.cancel("queued")
		m.finish("mail")

		moved := &move{mailer: target.openMailer()}
		must(t, moved.Stream().Group("workers").Seek(t.Context(), rheo.Beginning))
		expect(t, drainKeys(t, moved.NewConsumer), "twin")
		moved.retry("queued")
		expect(t, drainKeys(t, moved.NewConsumer), "queued")
	})
}

func TestCancelledOccurrenceDoesNotRunInACopy(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		t := b.t
		target := b.newTarget()
		m := newMove(b, target.openStore(), jobs.High)
		runs := make(chan time.Time, 10)
		run := func(m *mailer, duration time.Duration) {
			m.Repeat("digest", rheo.Every(time.Minute), jobs.WithPriority(Export.New("digest", ""), jobs.High))
			stop := m.start(func(_ context.Context, d *rheo.Delivery) error {
				runs <- d.Timestamp
				return nil
			}, nil)
			passTime(duration)
			stop()
		}
		began := time.Now()
		run(m.mailer, time.Second)
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), b.withNextRun())), "1 of 1")
		m.finish("mail:high", "mail")

		run(target.openMailer(jobs.High), 130*time.Second)
		expect(t, len(runs), 1)
		expect(t, (<-runs).Sub(began), 2*time.Minute)
	})
}

func TestCopyUnderAnotherNameKeepsCancellations(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		m := newMove(b, b.openStore(), jobs.Low)
		for _, key := range []string{"cancelled", "due"} {
			m.add(jobs.WithPriority(Export.New(key, ""), jobs.Low))
		}
		m.cancel("cancelled")
		for _, suffix := range []string{":low", ""} {
			m.options.As = "post" + suffix
			m.finish("mail" + suffix)
		}
		post, err := jobs.Open(b.t.Context(), m.client, m.txs, "post", &jobs.Options{Priorities: []jobs.Priority{jobs.Low}})
		must(b.t, err)
		expect(b.t, drainKeys(b.t, post.NewConsumer), "due")
		expect(b.t, drainKeys(b.t, m.NewConsumer), "due")
	})
}

// Open would otherwise create the group "workers", which would start at the beginning.
func TestCopiedQueueKeepsItsGroup(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		b.newQueue("mail", "senders", nil, nil, nil)
		target := b.newTarget()
		m := newMove(b, target.openStore())
		m.addAll(0, "succeeded")
		expect(b.t, drainKeys(b.t, m.NewConsumer), "succeeded")
		m.addAll(0, "due")
		m.finish("mail")
		expect(b.t, drainKeys(b.t, target.openMailer().NewConsumer), "due")
	})
}

func TestCopyUsesTheTableThatTheTargetHas(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		target := b.newTarget()
		moved := target.newQueue("mail", "workers", nil, nil, &jobs.Options{Table: "work"})
		m := newMove(b, target.openStore())
		for i := range 300 {
			m.addAll(0, fmt.Sprint(i%2 == 0))
		}
		_, err := m.CancelKey(b.t.Context(), "false")
		must(b.t, err)
		m.finish("mail")
		expect(b.t, target.count("work WHERE status = 'cancelled'"), 150)
		expect(b.t, drainKeys(b.t, moved.NewConsumer), strings.TrimSpace(strings.Repeat("true ", 150)))
	})
}

func TestCopyWaitsForTheBatchesOfEveryPriority(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		m := newMove(b, memstore.New(nil), jobs.Low)
		_, _, err := m.InsertBatch(t.Context(), []jobs.Request{{Event: Export.New("member", "")}}, jobs.WithPriority(Export.New("last", ""), jobs.Low))
		must(t, err)
		for _, stream := range []string{"mail", "mail:low"} {
			result, err := rheocopy.Copy(t.Context(), m.from, m.to, stream, nil)
			expectError(t, err, rheo.ErrConflict, "let your workers finish the batches")
			expect(t, result.WaitingJobs, 1)
		}
		expect(t, drainKeys(t, m.NewConsumer), "last member")
		m.finish("mail", "mail:low")
	})
}
