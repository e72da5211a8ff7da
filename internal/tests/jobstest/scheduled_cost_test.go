package jobstest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// rowCounter counts the rows that a pgx pool's statements return or change.
type rowCounter struct {
	statementLog
	rows atomic.Int64
}

func (c *rowCounter) TraceQueryEnd(_ context.Context, _ *pgx.Conn, data pgx.TraceQueryEndData) {
	c.rows.Add(data.CommandTag.RowsAffected())
}

func (c *rowCounter) TraceBatchQuery(_ context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	c.rows.Add(data.CommandTag.RowsAffected())
}

// onCountedPostgres gives the test a function that fails if work takes more than limit rows.
func onCountedPostgres(t *testing.T, test func(b *testbed, expectRows func(what string, limit int64, work func()))) {
	t.Helper()
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		config, err := pgxpool.ParseConfig(b.url)
		must(b.t, err)
		counter := new(rowCounter)
		config.ConnConfig.Tracer = counter
		b.app = b.keep(openPgx(b.t.Context(), config, nil))
		test(b, func(what string, limit int64, work func()) {
			counter.rows.Store(0)
			work()
			got := counter.rows.Load()
			b.t.Logf("%s: %d rows", what, got)
			if got == 0 || got > limit {
				b.t.Errorf("%s takes %d rows, want at most %d", what, got, limit)
			}
		})
	})
}

func TestOneScheduledJobIsFoundAmongMany(t *testing.T) {
	onCountedPostgres(t, func(b *testbed, expectRows func(string, int64, func())) {
		t := b.t
		const others = 2000
		at := time.Now().Add(24 * time.Hour)
		events := make([]rheo.ScheduledEvent, others)
		for i := range events {
			events[i] = rheo.ScheduledEvent{Event: Export.New("other", ""), At: at}
		}
		_, err := b.Stream().Schedule(t.Context(), events...)
		must(t, err)

		b.cancel(b.insert(Export.New("alice", ""), 24*time.Hour))
		b.exec("UPDATE rheo_scheduled SET due = (SELECT max(due) FROM rheo_scheduled)") // as if all were due at midnight
		expectRows("retrying a delayed job", others/10, func() { expect(t, b.retry(withKeys("alice")), "1 of 1") })

		b.scheduleReminder("bob")
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), withKeys("bob"))), "1 of 1")
		expectRows("retrying a named event's job", others/10, func() { expect(t, b.retry(withKeys("bob")), "1 of 1") })

		expectRows("getting a missing occurrence", others/10, func() {
			_, err := b.admin().Get(t.Context(), "jobs/digest/2030-01-07T08:00:00Z")
			expectError(t, err, rheo.ErrNotFound, "digest")
		})
	})
}

// A retry that missed the scheduled event would schedule it again, under another version.
func TestRetryFindsScheduledEvents(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		for i := range 60 {
			b.insert(Export.New(fmt.Sprint("key-", i%7), ""), time.Hour)
		}
		b.scheduleReminder("bob")
		all := jobs.Filter{Streams: []string{"jobs"}}
		expect(t, b.apply(b.admin().PlanCancel(t.Context(), all)), "61 of 61")
		postponed := rheo.ScheduledEvent{Name: "reminder", Event: unique("bob"), At: time.Now().Add(2 * time.Hour)}
		postponed.ID = "bob"
		_, err := b.Stream().Schedule(t.Context(), postponed)
		must(t, err)
		describe := func() string {
			events, err := rheo.Collect(b.Stream().Scheduled(t.Context(), rheo.Filter{}))
			must(t, err)
			return fmt.Sprint(events)
		}
		before := describe()
		expect(t, b.retry(all), "61 of 61")
		expect(t, describe(), before)
	})
}

func TestBacklogOfOccurrencesTakesLinearWork(t *testing.T) {
	onCountedPostgres(t, func(b *testbed, expectRows func(string, int64, func())) {
		const count = 300
		start := anHourAgo()
		events := make([]rheo.Event, count)
		for i := range events {
			events[i] = newOccurrence("", start.Add(time.Duration(i)*time.Second), "digest")
		}
		b.append(events...)
		log := new(workLog)
		expectRows("the backlog", 20*count, func() {
			handler := rheo.Route(b.handle(Export, log.workFor(0, nil), rheo.Policy{}))
			_, err := b.NewConsumer(handler, &rheo.ConsumerOptions{Concurrency: count}).Drain(b.t.Context())
			must(b.t, err)
		})
		expect(b.t, log.String(), "1 digest")
	})
}

func TestCancelOfAMissingVersionLeavesNothingBehind(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		isCancelled, err := b.Stream().CancelVersion(b.t.Context(), "alice", "reminder", "gone")
		must(b.t, err)
		expect(b.t, isCancelled, false)
		expect(b.t, b.count("rheo_scheduled"), 0)
	})
}
