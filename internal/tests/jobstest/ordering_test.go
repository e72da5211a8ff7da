package jobstest_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
)

func (b *testbed) expectOrdering(group *rheo.Group, want rheo.Ordering, isDefault bool) {
	b.t.Helper()
	info, err := group.Info(b.t.Context())
	must(b.t, err)
	if info.Config.Ordering != want || info.HasDefaultOrdering != isDefault {
		b.t.Fatalf("the ordering is %q, by default: %v; want %q, %v", info.Config.Ordering, info.HasDefaultOrdering, want, isDefault)
	}
}

func TestJobsOfOneKeyRunInParallelByDefault(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		b.expectOrdering(b.group, rheo.OrderingNone, false)
		b.startWorker(rheo.Policy{}, nil) // its start must not bring the default back
		first := b.nextCall(b.insert(Export.New("alice", "first"), 0))
		second := b.nextCall(b.insert(Export.New("alice", "second"), 0))
		second.end(nil)
		first.end(nil)
		b.awaitGroup("0 unfinished, 0 dead")
	})
}

func TestNewKeepsAChosenOrdering(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		for i, c := range []struct {
			config rheo.GroupConfig
			want   rheo.Ordering
		}{
			{rheo.GroupConfig{Ordering: rheo.OrderingKey}, rheo.OrderingKey},
			{rheo.GroupConfig{Ordering: rheo.OrderingPartition}, rheo.OrderingPartition},
			{rheo.GroupConfig{StrictOrder: true}, rheo.OrderingKey},
		} {
			q := b.newQueue(fmt.Sprint("ordered-", i), "workers", nil, &c.config, nil)
			b.expectOrdering(q.group, c.want, false)
		}
	})
}

func TestInsertBeforeTheGroupExists(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		stream, err := b.Stream().Client().EnsureStream(b.t.Context(), "mails", nil)
		must(b.t, err)
		b.insertAndRun(stream.Group("workers"), b.app)
	})
}

func TestRoleThatMayOnlyInsert(t *testing.T) {
	t.Parallel()
	for name, readsGroups := range map[string]bool{"it may read the groups": true, "it may not": false} {
		t.Run(name, func(t *testing.T) {
			onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
				ctx := b.t.Context()
				stream, err := b.Stream().Client().EnsureStream(ctx, "mails", nil)
				must(b.t, err)
				workers, err := stream.EnsureGroup(ctx, "workers", nil)
				must(b.t, err)

				url := b.createInserter(readsGroups)
				db, err := openDB(url, "")
				must(b.t, err)
				defer db.Close()
				store := newStore(url, db)
				defer store.Close()
				group := rheo.New(store, &rheo.Options{Logger: quiet}).Stream("mails").Group("workers")
				inserter, err := newApp(ctx, db, group, rheo.NewTransactor(db, db.BeginTx, nil), nil)
				must(b.t, err)
				b.expectOrdering(workers, rheo.OrderingKey, true)
				b.insertAndRun(group, inserter)
			})
		})
	}
}

// createInserter creates a role that may not change the groups' settings, and returns its URL.
func (b *testbed) createInserter(readsGroups bool) (url string) {
	b.t.Helper()
	role := "app_" + strings.ToLower(rand.Text()[:8])
	if isPostgres(b.url) {
		b.exec("CREATE ROLE " + role + "; GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO " + role +
			"; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO " + role + "; REVOKE ALL ON rheo_groups FROM " + role)
		if readsGroups {
			b.exec("GRANT SELECT ON rheo_groups TO " + role)
		}
		return b.urlWithRole(role)
	}
	var tables string
	const list = "SELECT group_concat(table_name) FROM information_schema.tables WHERE table_schema = database() AND table_name <> 'rheo_groups'"
	must(b.t, b.db.QueryRowContext(b.t.Context(), list).Scan(&tables))
	for _, user := range []string{role + "@'localhost'", role + "@'%'"} {
		b.exec("CREATE USER " + user)
		for table := range strings.SplitSeq(tables, ",") {
			b.exec("GRANT SELECT, INSERT, UPDATE ON " + table + " TO " + user)
		}
		if readsGroups {
			b.exec("GRANT SELECT ON rheo_groups TO " + user)
		}
	}
	return b.urlWithRole(role)
}

// insertAndRun inserts a job on the inserter's connections. It then sets up the queue as a worker does, and runs the job.
func (b *testbed) insertAndRun(group *rheo.Group, inserter *app) {
	b.t.Helper()
	ctx := b.t.Context()
	queue, err := inserter.openQueue(ctx, group, nil)
	must(b.t, err)
	id, _, err := queue.Insert(ctx, unique("alice"), 0)
	must(b.t, err)

	worker := b.newQueue(group.Stream().Name(), group.Name(), nil, nil, nil)
	b.expectOrdering(worker.group, rheo.OrderingNone, false)
	worker.drain(succeed)
	expect(b.t, worker.describe(id), "succeeded/1")
}
