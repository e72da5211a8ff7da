package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

func (s *service) requestSync(ctx context.Context, tx pgx.Tx, account string) error {
	job := rheo.Event{ID: rand.Text(), Type: "sync.requested", Key: account}
	var waitingID string
	err := tx.QueryRow(ctx, `INSERT INTO waiting_jobs (key, event_id) VALUES ($1, $2)
		ON CONFLICT (key) DO UPDATE SET event_id = waiting_jobs.event_id
		RETURNING event_id`, job.Key, job.ID).Scan(&waitingID)
	if err != nil {
		return err
	}
	if waitingID != job.ID {
		return nil // the waiting job will cover this request
	}
	return s.jobs.AppendTx(ctx, s.txs.Tx(tx), job)
}

func (s *service) newSyncer(ctx context.Context, work rheo.Handler, options *rheo.ConsumerOptions) (*rheo.Consumer, error) {
	group, err := s.jobs.EnsureGroup(ctx, "sync", &rheo.GroupConfig{
		Filter:      rheo.Filter{Types: []string{"sync.requested"}},
		Ordering:    rheo.OrderingKey,
		MaxAttempts: -1,
	})
	if err != nil {
		return nil, err
	}
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		_, err := s.pool.Exec(ctx, "DELETE FROM waiting_jobs WHERE key = $1 AND event_id = $2", d.Key, d.ID)
		if err != nil {
			return err
		}
		return work(ctx, d)
	}
	return rheo.NewConsumer(group, handler, options), nil
}

// requestSyncs makes several requests at once.
func (b *testbed) requestSyncs(account string) {
	b.t.Helper()
	ctx := b.t.Context()
	errs := make([]error, 8)
	var requests sync.WaitGroup
	for i := range errs {
		requests.Go(func() {
			errs[i] = b.txs.Run(ctx, func(tx pgx.Tx) error { return b.requestSync(ctx, tx, account) })
		})
	}
	requests.Wait()
	must(b.t, errors.Join(errs...))
}

func (b *testbed) expectJobs(want string) {
	b.t.Helper()
	var keys []string
	for _, job := range rheotest.Events(b.t, b.jobs, rheo.Filter{}) {
		keys = append(keys, job.Key)
	}
	expect(b.t, keys, want)
}

func TestOneJobWaitsAcrossCrashes(t *testing.T) {
	b := newTestbed(t)
	b.requestSyncs("alice")
	b.expectJobs("[alice]")
	kill := b.startStuckProcess("sync")
	b.requestSyncs("alice") // the running job may have missed these changes
	b.expectJobs("[alice alice]")
	kill()

	kill = b.startStuckProcess("sync")
	b.requestSyncs("alice") // the first job has been redelivered, and the second is still waiting
	b.expectJobs("[alice alice]")
	kill()

	b.requestSyncs("bob")
	var syncs atomic.Int64
	consumer, err := b.newSyncer(t.Context(), func(context.Context, *rheo.Delivery) error {
		syncs.Add(1)
		return nil
	}, nil)
	must(t, err)
	b.catchUp(consumer, b.jobs.Group("sync"))
	expect(t, syncs.Load(), "3")
	b.requestSyncs("alice")
	b.expectJobs("[alice alice bob alice]")
}

func TestJobSeesTheChangesOfMergedRequests(t *testing.T) {
	b := newTestbed(t)
	ctx := t.Context()
	_, err := b.pool.Exec(ctx, "CREATE TABLE contacts (name text)")
	must(t, err)
	b.requestSyncs("alice")
	var contacts int
	consumer, err := b.newSyncer(ctx, func(ctx context.Context, _ *rheo.Delivery) error {
		return b.pool.QueryRow(ctx, "SELECT count(*) FROM contacts").Scan(&contacts)
	}, nil)
	must(t, err)

	var stop func()
	b.commit(func(tx pgx.Tx) error {
		must(t, b.requestSync(ctx, tx, "alice"))
		stop = b.start(consumer)
		b.awaitLockWait()
		_, err := tx.Exec(ctx, "INSERT INTO contacts VALUES ('bob')")
		return err
	})
	must(t, b.jobs.Group("sync").WaitFor(ctx, rheo.End))
	stop()
	b.expectJobs("[alice]")
	expect(t, contacts, "1")
}
