package jobstest_test

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestUpgradeBehindADumpBlocksNoReader(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		b.createOldTable("old")
		dump, err := b.db.BeginTx(ctx, nil)
		must(t, err)
		must(t, dump.QueryRowContext(ctx, "SELECT count(*) FROM old").Scan(new(int)))

		db, _ := b.openCountedDB() // one connection must be enough
		logged := make(warnings, 100)
		var store sqlStore
		if b.kind == "postgres" {
			store = pgstore.NewSQL(db, &pgstore.Options{Logger: slog.New(logged)})
		} else {
			store = mysqlstore.New(db, &mysqlstore.Options{Logger: slog.New(logged)})
		}
		defer store.Close()
		opened := make(chan error, 1)
		go func() {
			_, err := jobs.Open(ctx, rheo.New(store, nil), rheo.NewTransactor(db, db.BeginTx, nil), "mail", &jobs.Options{Table: "old"})
			opened <- err
		}()
		logged.await(t, "waiting for a lock")
		expect(t, b.count("old"), 0)
		must(t, dump.Commit())
		must(t, receive(t, opened))
		expect(t, b.count("old WHERE batch_id = ''"), 0)
	})
}

// The privileges are those that docs/reference/jobs.md lists.
func TestUpgradeNeedsOnlyTheListedPrivileges(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		b.createOldTable("old")
		stream := b.ensureWorkers(b.openClient(""), newName()).Stream()
		(&oldQueue{b, "old", stream}).add("alice", "queued", false, "logged")
		role := "app_" + strings.ToLower(rand.Text()[:8])
		var lacking []string
		if b.kind == "postgres" {
			b.exec("CREATE ROLE " + role + "; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO " + role +
				"; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
			lacking = []string{"ALTER TABLE old OWNER TO " + role, "GRANT CREATE ON SCHEMA public TO " + role}
		} else {
			_, database, _ := strings.Cut(b.url, ")/")
			users := role + "@'localhost', " + role + "@'%'"
			b.exec("CREATE USER " + users)
			b.exec("GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON " + database + ".* TO " + users)
			lacking = []string{"GRANT ALTER ON " + database + ".* TO " + users}
		}
		migrate := func() error {
			db, err := openDB(b.urlWithRole(role), "") // MySQL applies a grant only to new connections
			must(t, err)
			t.Cleanup(func() { must(t, db.Close()) })
			client, _ := b.newClientOn(db)
			_, err = jobs.NewAdmin(client).Migrate(t.Context(), "old")
			return err
		}
		for _, grant := range lacking {
			expectError(t, migrate(), rheo.ErrRefused, "a user that may alter it")
			b.exec(grant)
		}
		must(t, migrate())
		expect(t, b.count("old WHERE stream_id <> ''"), 1)
	})
}
