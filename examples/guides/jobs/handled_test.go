package jobs

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
)

func recordHandled(ctx context.Context, tx pgx.Tx, d *rheo.Delivery) error {
	_, err := tx.Exec(ctx, "INSERT INTO handled_events (stream, group_name, event_id, attempt) VALUES ($1, $2, $3, $4)",
		d.Stream, d.Group, d.ID, d.Attempt)
	return err
}

func (s *service) withRecord(next rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		if err := next(ctx, d); err != nil {
			return err
		}
		return s.txs.Run(ctx, func(tx pgx.Tx) error { return recordHandled(ctx, tx, d) }, d)
	}
}

func sendMail(_ context.Context, d *rheo.Delivery) error {
	switch {
	case d.ID == "rejected":
		return rheo.Reject(errors.New("no such address"))
	case d.ID == "retried" && d.Attempt == 1:
		return errors.New("the mail server is busy")
	}
	return nil
}

func TestEachHandledEventHasOneRecord(t *testing.T) {
	b := newTestbed(t)
	ctx := t.Context()
	expectRecords := func(want string) {
		t.Helper()
		rows, err := b.pool.Query(ctx, "SELECT concat_ws('/', stream, group_name, event_id, attempt) FROM handled_events ORDER BY handled_at")
		must(t, err)
		records, err := pgx.CollectRows(rows, pgx.RowTo[string])
		must(t, err)
		expect(t, records, want)
	}
	group, err := b.jobs.EnsureGroup(ctx, "mail", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
	must(t, err)
	_, err = b.jobs.Append(ctx, rheo.Event{ID: "crashed"})
	must(t, err)
	kill := b.startStuckProcess("mail")
	expectRecords("[]")
	b.start(rheo.NewConsumer(group, b.withRecord(sendMail), nil))
	kill()
	must(t, group.WaitFor(ctx, rheo.End))

	_, err = b.jobs.Append(ctx, rheo.Event{ID: "retried"}, rheo.Event{ID: "rejected"})
	must(t, err)
	must(t, group.WaitFor(ctx, rheo.End))
	expectRecords("[jobs/mail/crashed/1 jobs/mail/retried/2]")
}

func TestRecordCommitsWithTheAcknowledgement(t *testing.T) {
	b := newTestbed(t)
	ctx := t.Context()
	group, err := b.jobs.EnsureGroup(ctx, "mail", nil)
	must(t, err)
	_, err = b.jobs.Append(ctx, rheo.Event{ID: "sent"})
	must(t, err)
	kill := b.startStuckProcess("mail, after the commit")
	kill()
	b.catchUp(rheo.NewConsumer(group, b.withRecord(sendMail), nil), group)
	var records int
	must(t, b.pool.QueryRow(ctx, "SELECT count(*) FROM handled_events").Scan(&records))
	expect(t, records, "1")
}
