package jobs

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
	_ "time/tzdata" // so that the test needs no files of the machine

	"github.com/jackc/pgx/v5"
	"github.com/robfig/cron/v3"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheotest"
)

type Schedule struct {
	ID         string
	Expression string // such as "0 9 * * MON-FRI"
	Zone       string // such as "Europe/Berlin"
}

var (
	Tick       = rheo.NewType[time.Time]("schedule.tick")
	cronParser = cron.NewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow)
)

func (s *service) saveSchedule(ctx context.Context, tx pgx.Tx, schedule Schedule, after time.Time) error {
	parsed, err := cronParser.Parse("CRON_TZ=" + schedule.Zone + " " + schedule.Expression)
	if err != nil {
		return fmt.Errorf("invalid schedule: %w", err)
	}
	next := parsed.Next(after).UTC()
	if next.IsZero() {
		return fmt.Errorf("invalid schedule: %q never occurs", schedule.Expression)
	}
	_, err = tx.Exec(ctx, `INSERT INTO schedules (id, expression, zone, next_at) VALUES ($1, $2, $3, $4)
		ON CONFLICT (id) DO UPDATE SET expression = $2, zone = $3, next_at = $4`,
		schedule.ID, schedule.Expression, schedule.Zone, next)
	if err != nil {
		return err
	}
	tick := rheo.ScheduledEvent{At: next, Name: "tick", Event: Tick.New(schedule.ID, next)}
	return s.ticks.ScheduleTx(ctx, s.txs.Tx(tx), tick)
}

func (s *service) deleteSchedule(ctx context.Context, tx pgx.Tx, id string) error {
	if _, err := tx.Exec(ctx, "DELETE FROM schedules WHERE id = $1", id); err != nil {
		return err
	}
	_, err := s.ticks.CancelTx(ctx, s.txs.Tx(tx), id, "tick")
	return err
}

func (s *service) handleTick(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, due time.Time) error {
	schedule := Schedule{ID: d.Key}
	const query = "SELECT expression, zone FROM schedules WHERE id = $1 AND next_at = $2 FOR UPDATE"
	err := tx.QueryRow(ctx, query, schedule.ID, due).Scan(&schedule.Expression, &schedule.Zone)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil // the schedule was changed or deleted, or this is a replay
	}
	if err != nil {
		return err
	}
	job := rheo.Event{ID: d.Key + "/" + due.Format(time.RFC3339), Type: "report.due", Key: d.Key, Timestamp: due}
	if err := s.jobs.AppendTx(ctx, s.txs.Tx(tx), job); err != nil {
		return err
	}
	return s.saveSchedule(ctx, tx, schedule, due)
}

func (s *service) newScheduler(ctx context.Context, options *rheo.ConsumerOptions) (*rheo.Consumer, error) {
	group, err := s.ticks.EnsureGroup(ctx, "scheduler", &rheo.GroupConfig{MaxAttempts: -1})
	if err != nil {
		return nil, err
	}
	return rheo.NewConsumer(group, rheo.Route(Tick.Handle(rheo.InTx(s.txs, s.handleTick))), options), nil
}

// monday is far enough ahead that only rheotest.Advance makes a tick due.
var monday = time.Now().UTC().Truncate(7 * day).Add(14 * day)

const day = 24 * time.Hour

func (b *testbed) saveDaily(id string, hour int) {
	b.t.Helper()
	schedule := Schedule{ID: id, Expression: fmt.Sprintf("0 %d * * *", hour), Zone: "UTC"}
	b.commit(func(tx pgx.Tx) error { return b.saveSchedule(b.t.Context(), tx, schedule, monday) })
}

func (b *testbed) appendTicks() { rheotest.Advance(b.t, b.client, 30*day) }

func (b *testbed) handleTicks() {
	b.t.Helper()
	consumer, err := b.newScheduler(b.t.Context(), nil)
	must(b.t, err)
	b.catchUp(consumer, b.ticks.Group("scheduler"))
}

func (b *testbed) expectOccurrences(wantJobs, wantTicks string) {
	b.t.Helper()
	const layout = " Mon 15:04"
	var jobs, ticks []string
	for _, job := range rheotest.Events(b.t, b.jobs, rheo.Filter{}) {
		jobs = append(jobs, job.Key+job.Timestamp.UTC().Format(layout))
	}
	for tick, err := range b.ticks.Scheduled(b.t.Context(), rheo.Filter{}) {
		must(b.t, err)
		ticks = append(ticks, tick.Key+tick.At.UTC().Format(layout))
	}
	expect(b.t, jobs, wantJobs)
	expect(b.t, ticks, wantTicks)
}

func TestScheduleSurvivesCrash(t *testing.T) {
	b := newTestbed(t)
	b.saveDaily("alice", 9)
	b.appendTicks()
	kill := b.startStuckProcess()
	kill()
	b.expectOccurrences("[]", "[]")
	b.handleTicks()
	b.expectOccurrences("[alice Mon 09:00]", "[alice Tue 09:00]")

	b.appendTicks()
	b.handleTicks()
	must(t, b.ticks.Group("scheduler").Seek(t.Context(), rheo.Beginning))
	b.handleTicks()
	b.expectOccurrences("[alice Mon 09:00 alice Tue 09:00]", "[alice Wed 09:00]")
}

func TestScheduleChangesWhileAnotherProcessHandlesItsTick(t *testing.T) {
	b := newTestbed(t)
	b.saveDaily("alice", 9)
	b.appendTicks()
	kill := b.startStuckProcess()
	changed := make(chan error, 1)
	go func() {
		changed <- b.txs.Run(t.Context(), func(tx pgx.Tx) error {
			return b.saveSchedule(t.Context(), tx, Schedule{"alice", "0 20 * * *", "Asia/Tokyo"}, monday)
		})
	}()
	b.awaitLockWait()
	kill()
	must(t, <-changed)
	b.handleTicks()
	b.expectOccurrences("[]", "[alice Mon 11:00]")
}

func TestScheduleIsChangedAndDeleted(t *testing.T) {
	b := newTestbed(t)
	b.saveDaily("bob", 9)
	b.appendTicks() // too late to cancel this one
	b.saveDaily("carol", 9)
	for _, id := range []string{"bob", "carol"} {
		b.commit(func(tx pgx.Tx) error { return b.deleteSchedule(t.Context(), tx, id) })
	}
	b.saveDaily("alice", 9)
	b.saveDaily("alice", 10)
	b.handleTicks()
	b.expectOccurrences("[]", "[alice Mon 10:00]")

	for range 2 { // a process with a slow clock saves an occurrence that has already been published
		b.saveDaily("alice", 10)
		b.appendTicks()
		b.handleTicks()
	}
	b.expectOccurrences("[alice Mon 10:00]", "[alice Tue 10:00]")
}

func TestInvalidSchedules(t *testing.T) {
	for _, schedule := range []Schedule{
		{"empty", "", "UTC"}, {"never", "0 9 30 2 *", "UTC"}, {"flood", "@every 1s", "UTC"}, {"nowhere", "0 9 * * *", "Mars"},
	} {
		if new(service).saveSchedule(t.Context(), nil, schedule, monday) == nil {
			t.Errorf("%+v was accepted", schedule)
		}
	}
}
