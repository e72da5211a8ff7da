package jobstest_test

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These tests start from the table's first version, whose scripts are in testdata.

// oldQueue writes rows and events as that version did.
type oldQueue struct {
	*testbed
	name   string // of the table
	stream *rheo.Stream
}

func (b *testbed) createOldTable(name string) {
	b.t.Helper()
	script, err := os.ReadFile("testdata/version1_" + b.kind + ".sql")
	must(b.t, err)
	b.execScript(strings.NewReplacer("{table}", name, "{keys}", name+"_keys", "{name}", name).Replace(string(script)))
}

func (b *testbed) execScript(script string) {
	b.t.Helper()
	for statement := range strings.SplitSeq(strings.TrimSpace(script), ";\n") {
		b.exec(statement)
	}
}

// add inserts a unique job, whose event exists unless it is gone.
func (q *oldQueue) add(key, status string, isCancelRequested bool, event string) (id string) {
	q.t.Helper()
	now := time.Now()
	id = fmt.Sprintf("%s/%013x%s", q.stream.Name(), now.UnixMicro(), rand.Text()[:13])
	heldKey := "NULL"
	if status == "queued" || status == "running" || status == "retrying" {
		sum := sha256.Sum256([]byte(q.stream.Name() + "\x00workers\x00export\x00" + key))
		heldKey = "'" + hex.EncodeToString(sum[:16]) + "'"
		if q.kind == "mysql" {
			q.exec(fmt.Sprintf("REPLACE INTO %s_keys VALUES (%s, '%s')", q.name, heldKey, id))
		}
	}
	q.exec(fmt.Sprintf(`INSERT INTO %s (id, stream, consumer_group, type, job_key, args, metadata, status, attempt, error, result, is_unique,
		unique_key, cancel_requested, version, event_partition, event_sequence, run_at, updated_at)
		VALUES ('%s', '%s', 'workers', 'export', '%s', '"args"', '{"rheo_unique":"true"}', '%s', 0, 'old error', 'old result', TRUE, %s, %v, 7, 0, 0, %d, %[8]d)`,
		q.name, id, q.stream.Name(), key, status, heldKey, isCancelRequested, now.UnixMicro()))
	e := unique(key)
	e.ID = id
	var err error
	switch event {
	case "logged":
		_, err = q.stream.Append(q.t.Context(), e)
	case "scheduled":
		_, err = q.stream.Schedule(q.t.Context(), rheo.ScheduledEvent{Event: e, At: now.Add(time.Hour)})
	}
	must(q.t, err)
	return id
}

// newName keeps the stores of other tests, which share a MySQL server, from having a stream of the same name.
func newName() string { return "s" + rand.Text()[:8] }

func TestUpgrade(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		for _, way := range []string{"new", "migrate", "script"} {
			options := &jobs.Options{Table: "by_" + way}
			b.createOldTable(options.Table)
			group := b.ensureWorkers(b.openClient(""), newName())
			old := &oldQueue{b, options.Table, group.Stream()}
			ids := map[string]string{
				"queued": old.add("queued", "queued", false, "logged"), "crashed": old.add("crashed", "running", false, "logged"),
				"delayed": old.add("delayed", "queued", false, "scheduled"), "secret": old.add("secret", "succeeded", false, "gone"),
			}
			cancelled := old.add("cancelled", "cancelled", true, "logged")
			stopping := old.add("stopping", "running", true, "logged")

			_, err := group.Stream().EraseKeys(ctx, "secret")
			expectError(t, err, rheo.ErrRefused, "run rheo migrate")
			switch way {
			case "new":
				var starts sync.WaitGroup
				for range 5 {
					client := b.openClient("")
					starts.Go(func() {
						_, err := jobs.New(ctx, client.Stream(group.Stream().Name()).Group("workers"), rheo.NewTransactor(b.db, b.db.BeginTx, nil), options)
						expect(t, err, nil)
					})
				}
				starts.Wait()
			case "script":
				script, err := jobs.UpgradeScript(b.kind, options)
				must(t, err)
				b.execScript(script)
			}
			if way != "new" {
				migrated, err := b.admin().Migrate(ctx)
				must(t, err)
				expectText(t, fmt.Sprint(migrated), fmt.Sprintf("{%s %v []}", options.Table, way == "migrate"))
			}
			record := b.record(ids["secret"])
			expect(t, record.Result+", "+record.Error+", "+record.Args, `old result, old error, "args"`)
			_, err = group.Stream().EraseKeys(ctx, "secret")
			must(t, err)
			expect(t, b.count(options.Table+" WHERE job_key = 'secret'"), 0)

			q := b.withGroup(group, options)
			for _, key := range []string{"queued", "crashed", "delayed"} {
				q.expectKeyTaken(key, ids[key])
			}
			successor := q.insertNew("stopping")
			stop := q.runWork(succeed, nil)
			for _, id := range []string{ids["queued"], ids["crashed"], successor} {
				q.awaitJob(id, "succeeded/1")
			}
			q.awaitGroup("0 unfinished, 0 dead")
			stop()
			expect(t, q.describe(cancelled)+" "+q.describe(stopping)+" "+q.describe(ids["delayed"]), "cancelled/0 cancelled/0 queued/0")
		}
	})
}

// The table that a script creates and the one that a script upgrades must be alike.
func TestUpgradedTableMatchesANewOne(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		b.createOldTable("upgraded")
		b.withGroup(b.group, &jobs.Options{Table: "upgraded"})
		queries := map[string][]string{
			"postgres": {"SELECT indexdef FROM pg_indexes WHERE tablename = '%s' ORDER BY 1"},
			"mysql": {
				"SELECT concat_ws(' ', column_name, column_type, is_nullable, column_default) FROM information_schema.columns " +
					"WHERE table_schema = database() AND table_name = '%s' ORDER BY ordinal_position",
				"SELECT concat_ws(' ', index_name, seq_in_index, column_name) FROM information_schema.statistics " +
					"WHERE table_schema = database() AND table_name = '%s' ORDER BY 1",
			},
			"sqlite": {
				`SELECT concat_ws(' ', name, lower(type), "notnull", dflt_value) FROM pragma_table_info('%s')`,
				"SELECT sql FROM sqlite_master WHERE type = 'index' AND sql IS NOT NULL AND tbl_name = '%s' ORDER BY 1",
			},
		}[b.kind]
		for _, query := range queries {
			describe := func(table string) (text string) {
				rows, err := b.db.QueryContext(b.t.Context(), fmt.Sprintf(query, table))
				must(b.t, err)
				defer rows.Close()
				for rows.Next() {
					var line string
					must(b.t, rows.Scan(&line))
					text += strings.NewReplacer(table, "T", `"`, "").Replace(line) + "\n"
				}
				must(b.t, rows.Err())
				return text
			}
			expect(b.t, describe("upgraded"), describe("rheo_jobs"))
			expect(b.t, strings.Count(describe("upgraded"), "\n") >= 5, true)
		}
	})
}

func TestOnlyCertainRowsAreClaimed(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		name := newName()
		options := &jobs.Options{Table: "shared"}
		b.createOldTable("shared")
		group := b.ensureWorkers(b.openClient(""), name)
		rivals := b.ensureWorkers(b.openClient("other_"), name)
		own := (&oldQueue{b, "shared", group.Stream()}).add("alice", "queued", false, "scheduled")
		other := (&oldQueue{b, "shared", rivals.Stream()}).add("bob", "queued", false, "logged")
		(&oldQueue{b, "shared", group.Stream()}).add("secret", "succeeded", false, "gone")

		q := b.withGroup(group, options)
		q.expectKeyTaken("alice", own)
		expect(t, q.cancel(other), false)
		expect(t, q.removeOld(0), 0)
		expect(t, q.eraseKeys("nobody"), 0)
		_, err := q.EraseKeys(ctx, "secret")
		expectError(t, err, rheo.ErrConflict, "may belong to another store")
		expect(t, b.withGroup(rivals, options).listRuns(), "bob")
		expect(t, b.count("shared WHERE stream_id = ''"), 1)

		migrated, err := b.admin().Migrate(ctx)
		must(t, err)
		for _, m := range migrated {
			for _, advice := range m.Advice {
				_, statement, _ := strings.Cut(advice, "run: ")
				b.exec(statement)
			}
		}
		expect(t, q.eraseKeys("secret"), 1)
	})
}

// The rows of a deleted stream must not become those of a new one with its name.
func TestRowsOlderThanTheStreamAreNotClaimed(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		b.createOldTable("old")
		group := b.ensureWorkers(b.openClient(""), newName())
		(&oldQueue{b, "old", group.Stream()}).add("alice", "queued", false, "gone")
		b.exec("UPDATE old SET updated_at = 1")
		b.withGroup(group, &jobs.Options{Table: "old"}).insertNew("alice")
		expect(b.t, b.count("old WHERE stream_id = ''"), 1)
	})
}

// Another application may keep its jobs in a schema that has no store, and have a stream of the same name.
func TestMigrateLeavesAnotherStoresTableAlone(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		b.exec("CREATE SCHEMA theirs")
		b.createOldTable("old")
		rivals := b.ensureWorkers(b.openClient("other_"), "jobs")
		(&oldQueue{b, "old", rivals.Stream()}).add("bob", "queued", false, "logged")
		b.exec("ALTER TABLE old SET SCHEMA theirs")

		migrated, err := b.admin().Migrate(b.t.Context())
		must(b.t, err)
		expect(b.t, len(migrated), 0)
		migrated, err = jobs.NewAdmin(rivals.Stream().Client()).Migrate(b.t.Context(), "theirs.old")
		must(b.t, err)
		expect(b.t, fmt.Sprint(migrated), "[{theirs.old true []}]")
	})
}

// migrateAll returns the names of the tables that were upgraded, and all advice.
func (b *testbed) migrateAll(client *rheo.Client) (upgraded string, advice []string) {
	b.t.Helper()
	migrated, err := jobs.NewAdmin(client).Migrate(b.t.Context())
	must(b.t, err)
	var names []string
	for _, m := range migrated {
		if m.WasUpgraded {
			names = append(names, m.Table)
		}
		advice = append(advice, m.Advice...)
	}
	return strings.Join(names, " "), advice
}

func TestMigrateFindsOnlyTheStoresTables(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		client := b.openClient("")
		stream := b.ensureWorkers(client, newName()).Stream()
		b.createOldTable("old")
		(&oldQueue{b, "old", stream}).add("secret", "queued", false, "logged")
		b.exec("CREATE TABLE payments (unique_key varchar(10))")
		b.exec("CREATE UNIQUE INDEX payments_by_unique_key ON payments (unique_key)")
		if b.kind == "mysql" {
			b.exec("CREATE TABLE backup LIKE old")
			b.exec("INSERT INTO backup SELECT * FROM old")
		}
		upgraded, _ := b.migrateAll(client)
		expect(b.t, upgraded, "old")
		_, err := stream.EraseKeys(b.t.Context(), "secret")
		must(b.t, err)

		b.createOldTable("theirs")
		neighbour := b.openClient("other_")
		(&oldQueue{b, "theirs", b.ensureWorkers(neighbour, newName()).Stream()}).add("bob", "queued", false, "logged")
		upgraded, _ = b.migrateAll(client)
		expect(b.t, upgraded, "")
		upgraded, _ = b.migrateAll(neighbour)
		expect(b.t, upgraded, "theirs")
	})
}

func TestTenantsMigrateTheTableThatTheyShare(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		b.createOldTable("shared")
		var groups []*rheo.Group
		for _, tenant := range []string{"acme", "beta"} {
			group := b.ensureWorkers(b.openClient(tenant+".rheo_"), "exports")
			(&oldQueue{b, "shared", group.Stream()}).add(tenant, "queued", false, "logged")
			groups = append(groups, group)
		}
		for i, group := range groups {
			b.migrateAll(group.Stream().Client())
			expect(b.t, b.count("shared WHERE stream_id = ''"), 1-i)
		}
	})
}

func TestMigrateNamesTheJobsOfDeletedStreams(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		client := b.openClient("")
		b.createOldTable("old")
		(&oldQueue{b, "old", client.Stream(newName())}).add("secret", "succeeded", false, "gone")
		_, advice := b.migrateAll(client)
		expect(b.t, len(advice), 1)
		for _, text := range advice {
			_, statement, _ := strings.Cut(text, "no longer exists")
			_, statement, _ = strings.Cut(statement, "run: ")
			b.exec(statement)
		}
		expect(b.t, b.count("old"), 0)
	})
}

// The first version of the table was wherever the transactor's connections found it.
func TestNewUsesTheTableThatItsTransactorFinds(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		group := b.ensureWorkers(b.openClient("events.rheo_"), "exports")
		b.createOldTable("old")
		id := (&oldQueue{b, "old", group.Stream()}).add("alice", "queued", false, "logged")
		b.exec("CREATE SCHEMA app")
		b.exec("ALTER TABLE old SET SCHEMA app")
		db, err := openDB(b.url+"&search_path=app", "")
		must(b.t, err)
		defer db.Close()

		table, err := jobs.New(b.t.Context(), group, rheo.NewTransactor(db, db.BeginTx, nil), &jobs.Options{Table: "old"})
		must(b.t, err)
		twin, _, err := table.Insert(b.t.Context(), unique("alice"), 0)
		must(b.t, err)
		expect(b.t, twin, id)
	})
}
