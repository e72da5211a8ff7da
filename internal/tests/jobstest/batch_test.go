package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// doAsTold ends a member as its arguments say.
func doAsTold(_ context.Context, _ *rheo.Delivery, args string) error {
	if args == "fail" {
		return rheo.Reject(errBusy)
	}
	return nil
}

func keepCounts(ctx context.Context, d *rheo.Delivery, _ string) error {
	jobs.SetResult(ctx, fmt.Sprintf("%+v", jobs.BatchOf(d.Event)))
	return nil
}

func (m *mailer) addBatch(last rheo.Event, members ...jobs.Request) (id string, memberIDs []string) {
	m.t.Helper()
	id, memberIDs, err := m.InsertBatch(m.t.Context(), members, last)
	must(m.t, err)
	return id, memberIDs
}

func (m *mailer) cancel(id string) {
	m.t.Helper()
	wasUnfinished, err := m.Cancel(m.t.Context(), id)
	must(m.t, err)
	expect(m.t, wasUnfinished, true)
}

func tomorrow(key string) jobs.Request {
	return jobs.Request{Event: Export.New(key, ""), At: time.Now().Add(24 * time.Hour)}
}

func TestLastJobWaitsForItsBatch(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.High, jobs.Low)
		handler := m.route(doAsTold, keepCounts)
		last, members := m.addBatch(jobs.WithPriority(Import.New("album", ""), jobs.High),
			tomorrow(""), jobs.Request{Event: Export.New("", "fail")}, jobs.Request{Event: jobs.WithPriority(Export.New("", ""), jobs.Low)})
		empty, _ := m.addBatch(Import.New("", ""))
		expect(t, m.drain(handler, nil).Finished, 3)
		expect(t, m.job(empty).Result, "{Succeeded:0 Failed:0 Cancelled:0 Unfinished:0}")
		record, err := b.admin().Get(t.Context(), last)
		must(t, err)
		expect(t, fmt.Sprintf("%s %q %v", record.Status, record.EventID, *record.Batch), `waiting "" {1 1 0 1}`)
		record, err = b.admin().Get(t.Context(), members[2])
		must(t, err)
		expect(t, record.BatchID, last)

		m.cancel(members[0])
		expect(t, m.drain(handler, nil).Finished, 1)
		expect(t, m.job(last).Result, "{Succeeded:1 Failed:1 Cancelled:1 Unfinished:0}")
		expect(t, m.drain(handler, nil).Finished, 0)
	})
}

func TestOneDrainRunsEveryBatchThatFinishes(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		const batches = 210 // more than a page
		m := b.openMailer()
		must(b.t, m.txs.Run(b.t.Context(), func(tx *sql.Tx) (err error) {
			for i := 0; i < batches && err == nil; i++ {
				_, _, err = m.InsertBatchTx(b.t.Context(), tx, []jobs.Request{tomorrow("cancelled"), {Event: Export.New("", "")}}, Import.New("", ""))
			}
			return err
		}))
		_, err := m.CancelKey(b.t.Context(), "cancelled")
		must(b.t, err)
		expect(b.t, m.drain(m.route(succeed, succeed), nil).Finished, 2*batches)
	})
}

func TestWorkersPublishBatchesPromptly(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer()
		for range 2 {
			worker := b.openMailer()
			worker.start(worker.route(succeed, keepCounts), nil)
		}
		passTime(time.Second)
		expectWithin := func(limit time.Duration, last string) {
			b.t.Helper()
			start := time.Now()
			if wait := m.awaitStatus(last, jobs.Succeeded).UpdatedAt.Sub(start); wait > limit {
				b.t.Errorf("the last job has waited %v, want at most %v", wait, limit)
			}
		}
		unseen, members := m.addBatch(Import.New("", ""), tomorrow(""))
		m.cancel(members[0])
		expectWithin(11*time.Second, unseen)

		passTime(5 * time.Second)
		last, _ := m.addBatch(Import.New("", ""), slices.Repeat([]jobs.Request{{Event: Export.New("", "")}}, 20)...)
		expectWithin(time.Second, last)

		last, members = m.addBatch(Import.New("", ""), tomorrow(""), jobs.Request{Event: Export.New("", "")})
		passTime(2 * time.Second)
		m.cancel(members[0])
		expectWithin(2*time.Second, last)
	})
}

func TestConsumerWithoutTheTablePublishesBatches(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		m := b.openMailer()
		last, _ := m.addBatch(Import.New("", ""), jobs.Request{Event: Export.New("", "")})
		for range 2 {
			_, err := rheo.NewConsumer(m.Stream().Group("workers"), m.route(succeed, succeed), nil).Drain(b.t.Context())
			must(b.t, err)
		}
		expect(b.t, m.job(last).Status, jobs.Succeeded)
	})
}

func TestWaitingJobIsCancelledRetriedAndErased(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer()
		handler := m.route(succeed, keepCounts)
		last, members := m.addBatch(Import.New("alice", "secret"), tomorrow(""))
		m.cancel(last)
		expect(t, m.job(members[0]).Status, jobs.Queued)
		plan, err := b.admin().PlanRetry(ctx, jobs.Filter{Streams: []string{"mail"}})
		must(t, err)
		outcome, err := plan.Apply(ctx)
		must(t, err)
		expect(t, outcome.Changed, 1)
		expect(t, m.drain(handler, nil).Finished, 0)
		expect(t, m.job(last).Status, jobs.Waiting)

		erased, err := m.EraseKeys(ctx, "alice")
		must(t, err)
		expect(t, erased, 1)
		m.cancel(members[0])
		expect(t, m.drain(handler, nil).Finished, 0)
		expect(t, fmt.Sprint(m.job(last).Status, m.job(last).Args), "cancelled")
	})
}

func TestWorkerPublishesALastJobAboveItsOwnPayloadLimit(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		m := b.openMailer()
		last, _ := m.addBatch(Import.New("", strings.Repeat("x", 2000)), jobs.Request{Event: Export.New("", "")})
		worker := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{MaxPayload: 1024}))
		queue, err := worker.openQueue(b.t.Context(), worker.group.Stream().Client().Stream("mail").Group("workers"), nil)
		must(b.t, err)
		_, err = queue.NewConsumer(rheo.Route(queue.handle(Export, succeed, rheo.Policy{}), queue.handle(Import, succeed, rheo.Policy{})), nil).Drain(b.t.Context())
		must(b.t, err)
		expect(b.t, m.job(last).Status, jobs.Succeeded)
	})
}

// Cancelling the member finishes the batch, so a worker could publish the last job at that moment.
func TestLastJobIsCancelledBeforeItsMembers(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		ctx := b.t.Context()
		m := b.openMailer(jobs.Low)
		b.exec(`CREATE TRIGGER check_order BEFORE UPDATE ON rheo_jobs
			WHEN old.status = 'queued' AND EXISTS (SELECT 1 FROM rheo_jobs WHERE status = 'waiting')
			BEGIN SELECT RAISE(ABORT, 'the last job is still waiting'); END`)
		for key, cancel := range map[string]func(key string) error{
			"erased": func(key string) error {
				_, err := m.EraseKeys(ctx, key)
				return err
			},
			"cancelled": func(key string) error {
				_, err := m.CancelKey(ctx, key)
				return err
			},
			"planned": func(key string) error {
				plan, err := b.admin().PlanCancel(ctx, jobs.Filter{Filter: rheo.Filter{Keys: []string{key}}})
				must(b.t, err)
				_, err = plan.Apply(ctx)
				return err
			},
		} {
			last, members := m.addBatch(jobs.WithPriority(Import.New(key, ""), jobs.Low), tomorrow(key))
			must(b.t, cancel(key))
			expect(b.t, fmt.Sprint(m.job(last).Status, " ", m.job(members[0]).Status), "cancelled cancelled")
		}
	})
}

func TestBatchMistakes(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		t := b.t
		m := b.openMailer()
		insert := func(member, last rheo.Event) error {
			_, _, err := m.InsertBatch(t.Context(), []jobs.Request{{Event: Export.New("", "")}, {Event: member}}, last)
			return err
		}
		plain := Export.New("", "")
		expectError(t, insert(unique("alice"), plain), rheo.ErrInvalid, "jobs.Unique")
		expectError(t, insert(plain, unique("alice")), rheo.ErrInvalid, "jobs.Unique")
		expectError(t, insert(rheo.Event{Payload: []byte("{")}, plain), rheo.ErrInvalid, "job 2 of 2")
		expectError(t, insert(plain, rheo.Event{Payload: []byte("{")}), rheo.ErrInvalid, "the last job")
		expect(t, b.count("rheo_jobs"), 0)

		last, members := m.addBatch(plain, tomorrow(""))
		record, err := b.admin().Get(t.Context(), members[0])
		must(t, err)
		followUp := plain
		followUp.Metadata = record.Metadata
		record, err = b.admin().Get(t.Context(), m.add(followUp))
		must(t, err)
		expect(t, fmt.Sprint(record.BatchID, len(record.Metadata), " ", followUp.Metadata["rheo_batch"]), "0 "+last)
	})
}
