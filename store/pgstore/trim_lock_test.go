package pgstore_test

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A trim cannot see a group whose creation has not committed yet. Unless it waits, it removes the events at which the
// group begins. A trigger stops the creation after it has chosen that beginning.
func TestTrimWaitsForNewGroup(t *testing.T) {
	t.Parallel()
	const events = 10
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	stream, err := d.EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1, MaxEvents: 1})
	failOn(t, err)
	failOn(t, errorOf(stream.Append(ctx, numberedEvents(events)...)))
	info, err := stream.Info(ctx)
	failOn(t, err)
	retention := store.Retention{MaxEvents: info.Config.MaxEvents, AbandonedAfter: info.Config.AbandonedAfter}
	request := store.TrimRequest{Stream: "orders", Through: []int64{events - 1}, Limit: 100, Retention: retention}

	runSQL(t, d.url, `CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql
			AS $$ BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END $$;
		CREATE TRIGGER stop AFTER INSERT ON rheo_ledgers EXECUTE FUNCTION stop()`)
	gate := begin(t, d.pool)
	t.Cleanup(func() { _ = gate.Rollback(context.WithoutCancel(ctx)) })
	failOn(t, errorOf(gate.Exec(ctx, "SELECT pg_advisory_xact_lock(1)")))
	countWaiting := func() int {
		return queryValue[int](t, d.pool,
			"SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
	}

	created := make(chan error, 1)
	go func() { created <- d.store.EnsureGroup(ctx, "orders", "billing", rheo.GroupConfig{}, []int64{0}) }()
	await.Until(t, "the creation stops", func() bool { return len(created) > 0 || countWaiting() == 1 })
	if len(created) > 0 {
		t.Fatalf("the creation has not stopped: %v", <-created)
	}
	trimmed := make(chan error, 1)
	go func() { trimmed <- errorOf(d.store.Trim(ctx, request)) }()
	await.Until(t, "the trim waits or returns", func() bool { return len(trimmed) > 0 || countWaiting() == 2 })
	commit(t, gate)
	failOn(t, <-created)
	failOn(t, <-trimmed)
	failOn(t, d.acknowledge(ctx, d.mustFetch(t, "orders", "billing", events)...))

	// The same request succeeds now, which shows that only the new group had stopped it.
	removed, err := d.store.Trim(ctx, request)
	if err != nil || removed != events-1 {
		t.Errorf("after the group has finished, the trim removes %d events, %v; want %d", removed, err, events-1)
	}
}
