package mysqlstore_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

func TestScheduledEventsAreFoundThroughAnIndex(t *testing.T) {
	p, ctx := newProcess(t, newDatabase(t), nil), t.Context()
	p.db.SetMaxOpenConns(1) // the counters belong to the connection
	events, later := make([]rheo.ScheduledEvent, 3000), time.Now().Add(time.Hour)
	for i := range events {
		events[i].At = later
	}
	events[0].At, events[1].At = time.Unix(1, 0), time.Unix(1, 0)
	events, err := p.stream.Schedule(ctx, events...)
	noError(t, err)
	middle := events[1500]
	for what, call := range map[string]func() error{
		"AppendDue": func() error { _, err := p.stream.AppendDue(ctx); return err },
		"Cancel":    func() error { _, err := p.stream.Cancel(ctx, "", events[2].Name); return err },
		"the next time": func() error { // MySQL and MariaDB have different plans for it
			_, _, err := p.store.NextScheduled(ctx, []string{p.stream.Name()})
			return err
		},
		"Trim": func() error {
			_, err := p.store.Trim(ctx, store.TrimRequest{Stream: p.stream.Name(), Through: []int64{0, 0}, Limit: 1})
			return err
		},
		"CancelTx": func() error {
			tx := beginTx(t, p.db)
			_, err := p.stream.CancelTx(ctx, mysqlstore.SQLTx(tx), "", events[3].Name)
			noError(t, tx.Commit())
			return err
		},
		"a later page": func() error {
			_, err := p.store.Scheduled(ctx, store.ScheduledRequest{
				Stream: p.stream.Name(), AfterTime: middle.At, AfterVersion: middle.Version, Until: middle.At, Limit: 10, Bytes: 1000,
			})
			return err
		},
	} {
		const show = "SHOW SESSION STATUS LIKE 'Handler_read%'"
		before := sumStatus(t, p.db, show)
		noError(t, call())
		if n := sumStatus(t, p.db, show) - before; n > 150 {
			t.Errorf("%s reads %d rows", what, n)
		}
	}
}
