package sqlitetest_test

import (
	"cmp"
	"database/sql"
	_ "embed" // a database of an earlier version
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestNoSchema(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		store := newStore(t, s.open(t, newPath(t)), anyJournal())
		client := rheo.New(store, nil)
		_, err := client.EnsureStream(t.Context(), "s", nil)
		expectError(t, s.name, err, rheo.ErrRefused, "EnsureSchema")
		_, err = client.Streams(t.Context())
		expectError(t, s.name, err, rheo.ErrRefused, "EnsureSchema")
		expectError(t, s.name, store.Ping(t.Context()), rheo.ErrRefused, "EnsureSchema")
		if err := store.EnsureSchema(t.Context()); err != nil {
			t.Error(err)
		}
		if err := store.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestFutureSchema(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		db := s.open(t, newPath(t))
		newClient(t, db)
		if _, err := db.ExecContext(t.Context(), "INSERT INTO rheo_schema (version) VALUES (-98)"); err != nil {
			t.Fatal(err)
		}
		client, _ := newClient(t, db)
		if _, err := client.EnsureStream(t.Context(), "s", nil); err != nil {
			t.Errorf("%s: with a negative row for an unknown version: %v", s.name, err)
		}
		const insertNext = "INSERT INTO rheo_schema (version) SELECT max(version) + 1 FROM rheo_schema " +
			"UNION SELECT -max(version) - 1 FROM rheo_schema"
		if _, err := db.ExecContext(t.Context(), insertNext); err != nil {
			t.Fatal(err)
		}
		store := newStore(t, db, nil)
		expectError(t, s.name, store.EnsureSchema(t.Context()), rheo.ErrRefused, "a newer version wrote this")
		expectError(t, s.name, store.Ping(t.Context()), rheo.ErrRefused, "a newer version wrote this")
		_, err := rheo.New(store, nil).Streams(t.Context())
		expectError(t, s.name, err, rheo.ErrRefused, "a newer version wrote this")
	}
}

func TestConcurrentEnsureSchema(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		path := newPath(t)
		errs := make([]error, 8)
		var all sync.WaitGroup
		for i := range errs {
			store := newStore(t, s.open(t, path), anyJournal())
			all.Go(func() { errs[i] = store.EnsureSchema(t.Context()) })
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
	}
}

func TestMigrations(t *testing.T) {
	t.Parallel()
	options := &sqlitestore.Options{Prefix: `it's "mine"; DROP TABLE x; -- 🦀`}
	db := mattnWAL.open(t, newPath(t))
	for name, text := range sqlitestore.Migrations(options) {
		if _, err := db.ExecContext(t.Context(), text); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	stream, err := rheo.New(newStore(t, db, options), nil).EnsureStream(t.Context(), "s", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Append(t.Context(), newEvent("1")); err != nil {
		t.Error(err)
	}
}

//go:embed testdata/schema1.sql
var schema1 string

// TestUpgrade uses a database that version 1 of the schema has. It has 9 events in 3 partitions. The group billing has finished
// e1 and e4, has a dead letter for e7, and waits for a retry of e2. The group audit reads only partition 1, after its first
// event.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			db := s.open(t, newPath(t))
			restoreDump(t, db, schema1)
			client, store := newClient(t, db)
			checkUpgraded(t, client.Stream("orders"), store)
		})
	}
}

func restoreDump(t *testing.T, db *sql.DB, dump string) {
	t.Helper()
	for statement := range strings.SplitSeq(dump, ";\n") {
		if strings.Contains(statement, "BEGIN TRANSACTION") || strings.Contains(statement, "COMMIT") {
			continue
		}
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	// SQLite refuses some changes of a schema if a view is broken.
	if _, err := db.ExecContext(t.Context(), "CREATE VIEW broken AS SELECT * FROM missing"); err != nil {
		t.Fatal(err)
	}
}

//go:embed testdata/schema2.sql
var schema2 string

// TestUpgradeForRetention uses a database that version 2 of the schema has. It has 8 events in 2 partitions. In partition 0, the group
// billing has finished e0, has a dead letter for e2, and waits for a retry of e4.
func TestUpgradeForRetention(t *testing.T) {
	t.Parallel()
	for _, s := range settings() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			db := s.open(t, newPath(t))
			restoreDump(t, db, schema2)
			client, store := newClient(t, db)
			checkRetention(t, client.Stream("orders"), store)
		})
	}
}

func checkRetention(t *testing.T, orders *rheo.Stream, s *sqlitestore.Store) {
	t.Helper()
	ctx := t.Context()
	billing, err := orders.Group("billing").Info(ctx)
	if err != nil || billing.Idle > time.Hour || billing.Missed != 0 || billing.Unfinished != 6 {
		t.Errorf("billing is %+v and %v, want 6 unfinished events, and a consumer a moment ago", billing, err)
	}
	if _, err := s.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{2, 2}, Limit: 10}); err != nil {
		t.Fatal(err)
	}
	info, err := orders.Info(ctx)
	if err != nil || !slices.Equal(info.First, []int64{3, 3}) || info.Events != 4 {
		t.Errorf("after a trim the stream is %+v and %v, want 4 events", info, err)
	}
	letters, err := rheo.Collect(orders.Group("billing").DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].ID != "e2" || string(letters[0].Payload) != `{"total":2}` {
		t.Errorf("dead letters %+v and %v, want e2", letters, err)
	}
	expectDelivered(t, s, "billing", "e4 e6 e5 e7")
	expectDelivered(t, s, "audit", "")
}

func checkUpgraded(t *testing.T, orders *rheo.Stream, s *sqlitestore.Store) {
	t.Helper()
	ctx := t.Context()
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{MaxAttempts: 5, Ordering: rheo.OrderingNone})
	if err != nil {
		t.Fatal(err)
	}
	info, err := billing.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	want := rheo.GroupConfig{MaxAttempts: 5, Ordering: rheo.OrderingNone, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour}
	if !reflect.DeepEqual(info.Config, want) || info.DeadLetters != 1 || info.Unfinished != 6 {
		t.Errorf("billing is %+v, want %+v, 1 dead letter and 6 unfinished events", info, want)
	}
	letters, err := rheo.Collect(billing.DeadLetters(ctx, rheo.Filter{}))
	if err != nil || len(letters) != 1 || letters[0].ID != "e7" || letters[0].Reason != "no such customer" {
		t.Errorf("dead letters %+v and %v, want e7", letters, err)
	}
	expectDelivered(t, s, "billing", "e0 e3 e6 e2 e5 e8")

	audit, err := orders.Group("audit").Info(ctx)
	if err != nil || audit.Config.Ordering != rheo.OrderingPartition || audit.Config.Start != "3.1.3" || audit.Unfinished != 2 {
		t.Errorf("audit is %+v and %v, want a start at 3.1.3 and 2 unfinished events", audit, err)
	}
	for p := range 3 {
		if _, err := orders.AppendTo(ctx, p, newEvent("new")); err != nil {
			t.Fatal(err)
		}
	}
	expectDelivered(t, s, "audit", "new e4 e7 new new")
}

// expectDelivered fetches and acknowledges all events of a group, and compares their IDs, sorted by partition and sequence.
func expectDelivered(t *testing.T, s *sqlitestore.Store, group, want string) {
	t.Helper()
	r := newReader(s)
	r.group = r.stream.Group(group)
	var all []*rheo.Delivery
	for {
		deliveries, err := r.fetch(t.Context(), 9)
		if err != nil {
			t.Fatal(err)
		}
		if len(deliveries) == 0 {
			break
		}
		if err := r.ack(t.Context(), deliveries...); err != nil {
			t.Fatal(err)
		}
		all = append(all, deliveries...)
	}
	slices.SortFunc(all, func(a, b *rheo.Delivery) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
	})
	ids := make([]string, len(all))
	for i, d := range all {
		ids[i] = d.ID
	}
	if got := strings.Join(ids, " "); got != want {
		t.Errorf("%s got %s, want %s", group, got, want)
	}
}
