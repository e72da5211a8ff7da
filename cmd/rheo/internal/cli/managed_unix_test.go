//go:build unix

package cli

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore/mysqlstoretest"
	"github.com/rheo-go/rheo/store/pgstore/pgstoretest"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/sqlitestore/sqlitestoretest"
)

// A team runs all its migrations on the pool of a test kit, which has Rheo's tables already.
func TestPrintedSchemaRunsInTheKits(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	check := func(t *testing.T, client *rheo.Client, err error) {
		t.Helper()
		if err == nil {
			_, err = client.Stream("orders").Append(t.Context(), rheo.Event{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		s := newPostgres(t)
		client, pool := pgstoretest.New(t, s.store, "orders")
		_, err := pool.Exec(t.Context(), s.ok("migrate", "--print", "--index", "payload")+s.ok("migrate", "--print", "--after", "9"))
		check(t, client, err)
	})
	t.Run("mysql", func(t *testing.T) {
		t.Parallel()
		server := testservers.MySQL(t)
		client, db := mysqlstoretest.New(t, server.DSN("")+"?multiStatements=true", "orders")
		_, err := db.ExecContext(t.Context(), (&shellOf{t: t, store: server.URL("shop")}).ok("migrate", "--print"))
		check(t, client, err)
	})
	t.Run("sqlite", func(t *testing.T) {
		t.Parallel()
		client, db := sqlitestoretest.New(t, "sqlite", "orders")
		_, err := db.ExecContext(t.Context(), newSQLite(t).ok("migrate", "--print"))
		check(t, client, err)
	})
}

func TestPrintedSchemaCompletesAnOlderPostgres(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newPostgres(t)
	all := s.ok("migrate", "--print", "--after", "0")
	old, _, _ := strings.Cut(all, "-- 0010_")
	s.psql(old)
	s.psql(all)
	s.createOne(t)
}

func TestPrintedSchemaRefusesAnOlderSQLite(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newSQLite(t)
	_, db := s.sqliteFile()
	s.sql(db, "PRAGMA journal_mode = WAL")
	for _, first := range sqlitestore.Migrations(nil) {
		if _, err := db.ExecContext(t.Context(), first); err != nil {
			t.Fatal(err)
		}
		break
	}
	_, err := db.ExecContext(t.Context(), s.ok("migrate", "--print"))
	contains(t, fmt.Sprint(err), "--after VERSION")
	if _, err := db.ExecContext(t.Context(), s.ok("migrate", "--print", "--after", "1")); err != nil {
		t.Fatal(err)
	}
	s.createOne(t)
}

func TestDoctorTriesTheListener(t *testing.T) {
	t.Parallel()
	server := testservers.Postgres(t)
	pooled := testservers.PgBouncer(t, server.Database(t)) + "&default_query_exec_mode=exec"
	s := &shellOf{t: t, store: pooled + "&rheo_listen=" + server.Address()}
	s.ok("migrate")
	s.runDoctor().expect(database.OK, "pooler", "transaction mode")

	pooler, err := url.Parse(pooled)
	if err != nil {
		t.Fatal(err)
	}
	s.store = pooled + "&rheo_listen=" + pooler.Host
	s.runDoctor().expect(database.Problem, "pooler", "gets no notifications")
	s.store = pooled + "&rheo_listen=db:none"
	s.refused(exitUsage, "HOST:PORT", "migrate")
}
