package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// openWithAbsentStandby starts a server whose standby never answers. Only the commits of replicated wait for it.
func openWithAbsentStandby(t *testing.T) (local, replicated *database) {
	t.Helper()
	url := testservers.OwnPostgres(t, "synchronous_standby_names=absent", "synchronous_commit=local").Database(t)
	local = openDatabase(t, url, pgstore.Options{WithoutNotify: true}, nil)
	replicated = openDatabase(t, url, pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) {
		c.ConnConfig.RuntimeParams["synchronous_commit"] = "on"
		c.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: patience}
		}
	})
	return local, replicated
}

// A commit that has stopped waiting for it is visible, so a repeated call finds its work done.
func TestRepeatedCallsWaitForTheStandby(t *testing.T) {
	t.Parallel()
	local, replicated := openWithAbsentStandby(t)
	local.createStream(t, "orders", 1, "g")
	if _, err := local.createStream(t, "unread", 1).Append(t.Context(), rheo.Event{Key: "ada"}, rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	second := store.EraseRequest{Stream: "unread", Ranges: map[int][]store.Range{0: {{From: 2, To: 2}}}}
	for name, call := range map[string]func(context.Context, *database) error{
		"EnsureStream": func(ctx context.Context, d *database) error { return errorOf(d.EnsureStream(ctx, "orders", nil)) },
		"EnsureGroup": func(ctx context.Context, d *database) error {
			return errorOf(d.Stream("orders").EnsureGroup(ctx, "g", nil))
		},
		"Resume": func(ctx context.Context, d *database) error { return d.Stream("orders").Group("g").Resume(ctx) },
		"RetryNow": func(ctx context.Context, d *database) error {
			return errorOf(d.Stream("orders").Group("g").RetryNow(ctx))
		},
		"Append": func(ctx context.Context, d *database) error {
			return errorOf(d.Stream("orders").Append(ctx, rheo.Event{ID: "1"}))
		},
		"Erase": func(ctx context.Context, d *database) error {
			return errorOf(d.Stream("unread").Erase(ctx, rheo.Filter{Keys: []string{"ada"}}))
		},
		"Erase by sequence": func(ctx context.Context, d *database) error { return errorOf(d.store.Erase(ctx, second)) },
	} {
		if err := call(t.Context(), local); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := local.interruptCommit(t, func(ctx context.Context) error { return call(ctx, replicated) }); !errors.Is(err, rheo.ErrAmbiguous) {
			t.Errorf("a repeated %s returns %v, want ErrAmbiguous", name, err)
		}
	}
}

// Fetches and renewals commit asynchronously, and share code with calls that must not. A commit that doesn't wait for
// the standby doesn't wait for the disk either, so a crash could undo a change that has been confirmed.
func TestChangesWaitForTheStandby(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	local, replicated := openWithAbsentStandby(t)
	failOn(t, errorOf(local.createStream(t, "orders", 1, "g").Append(t.Context(), eventsWithIDs("a", "b")...)))
	deliveries := local.mustFetch(t, "orders", "g", 2)
	stream := replicated.Stream("orders")
	group := stream.Group("g")
	expectWait := func(what string, call func(context.Context) error) {
		t.Helper()
		if err := local.interruptCommit(t, call); !errors.Is(err, rheo.ErrAmbiguous) {
			t.Errorf("%s returns %v, want ErrAmbiguous", what, err)
		}
	}
	expectWait("an acknowledgement", func(ctx context.Context) error { return replicated.acknowledge(ctx, deliveries[0]) })
	expectWait("a rejection", func(ctx context.Context) error {
		return replicated.settle(ctx, store.Settlement{Outcome: store.Reject, Reason: "invalid"}, deliveries[1])
	})
	expectWait("a redrive", func(ctx context.Context) error { return errorOf(group.RedriveAll(ctx, rheo.Filter{})) })
	expectWait("a replay", func(ctx context.Context) error { return errorOf(group.Replay(ctx, rheo.Filter{IDs: []string{"a"}})) })
	expectWait("a seek", func(ctx context.Context) error { return group.Seek(ctx, rheo.Beginning) })
	expectWait("an append", func(ctx context.Context) error { return errorOf(stream.Append(ctx, rheo.Event{})) })
	expectWait("a batch append", func(ctx context.Context) error { return errorOf(stream.Append(ctx, numberedEvents(3)...)) })
	expectWait("scheduling", func(ctx context.Context) error {
		return errorOf(stream.Schedule(ctx, rheo.ScheduledEvent{Name: "reminder", At: time.Now().Add(time.Hour)}))
	})
}

func errorOf[T any](_ T, err error) error { return err }

// interruptCommit ends the context of the call when its commit waits for a standby.
func (d *database) interruptCommit(t *testing.T, call func(context.Context) error) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience+time.Minute)
	result := make(chan error, 1)
	go func() { result <- call(ctx) }()
	await.Until(t, "the call waits or returns", func() (waits bool) {
		err := d.pool.QueryRow(t.Context(), "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')").Scan(&waits)
		return err != nil || waits || len(result) > 0
	})
	cancel()
	return <-result
}

// At the level SERIALIZABLE, an append that has waited for its partition would fail.
func TestDefaultIsolationLevelDoesNotMatter(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := openDatabase(t, migrated.Database(t), pgstore.Options{}, func(c *pgxpool.Config) {
		c.ConnConfig.RuntimeParams["default_transaction_isolation"] = "serializable"
	})
	orders := d.createStream(t, "orders", 1)
	runSQL(t, d.url, "ALTER TABLE rheo_events ADD CHECK (current_setting('transaction_isolation') = 'read committed')")
	for range 2 {
		if _, err := orders.Append(t.Context(), rheo.Event{ID: "1"}, rheo.Event{}); err != nil {
			t.Fatal(err)
		}
	}
}

// The store has learned the level of the connection before it changes.
func TestIsolationLevelChangesLater(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := openDatabase(t, migrated.Database(t), pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) { c.MaxConns = 1 })
	orders := d.createStream(t, "orders", 1)
	runSQL(t, d.url, `
		CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF current_setting('transaction_isolation') <> 'read committed' THEN RAISE serialization_failure; END IF;
			RETURN NEW;
		END $$;
		CREATE TRIGGER conflict BEFORE INSERT ON rheo_events FOR EACH ROW EXECUTE FUNCTION conflict()`)
	for _, level := range []string{"'read committed'", "'read committed'", "serializable", "serializable"} {
		if _, err := d.pool.Exec(t.Context(), "SET default_transaction_isolation = "+level); err != nil {
			t.Fatal(err)
		}
		if _, err := orders.Append(t.Context(), rheo.Event{}); err != nil {
			t.Fatalf("at the level %s: %v", level, err)
		}
	}
}

// A rejection in either partition makes the whole call commit asynchronously, so a second commit must follow even though
// the other partition has only an acknowledgement.
func TestMixedSettlementWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	local, replicated := openWithAbsentStandby(t)
	orders := local.createStream(t, "orders", 2, "g")
	for rejectedIn := range 2 {
		for partition := range 2 {
			failOn(t, errorOf(orders.AppendTo(t.Context(), partition, rheo.Event{})))
		}
		r := store.SettleRequest{Stream: "orders", Group: "g"}
		for _, delivery := range local.mustFetch(t, "orders", "g", 2) {
			settlement := store.Settlement{Lease: delivery.Lease, Outcome: store.Acknowledge}
			if delivery.Partition == rejectedIn {
				settlement.Outcome = store.Reject
			}
			r.Settlements = append(r.Settlements, settlement)
		}
		err := local.interruptCommit(t, func(ctx context.Context) error { return joinErrors(replicated.store.Settle(ctx, r)) })
		checkError(t, fmt.Sprint("a rejection in partition ", rejectedIn), err, rheo.ErrAmbiguous)
	}
}
